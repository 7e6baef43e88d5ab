// Backups, on the management port of a node that has an archive.
import { z } from 'zod';
import { type Backup, type Backups } from '../node/archive/node-archive.ts';
import { copyVerdict } from '../archive/copy-verdict.ts';
import { QedError } from '../base/errors.ts';
import { validate } from '../http/validation.ts';
import { sendJson, type App } from '../http/create-server.ts';
import { optionalBody } from '../http/request-body.ts';

const config = { scope: 'admin' } as const;
const createBody = z.strictObject({ name: z.string().optional() });
const named = z.strictObject({ name: z.string() });

export function backupRoutes(app: App, backups: Backups | undefined): void {
  function requireBackups(): Backups {
    if (backups) return backups;
    throw new QedError('not-found', 'this node has no archive', { hint: 'Start it with --archive.' });
  }

  app.get('/backups', { config }, async (_request, reply) =>
    sendJson(reply, JSON.stringify({ backups: (await requireBackups().list()).map(formatBackup) })),
  );
  app.post('/backups', { config }, async (request, reply) => {
    const { name } = optionalBody(createBody, request.body);
    const backup = await requireBackups().create(name);
    return sendJson(reply.code(201), JSON.stringify({ ...formatBackup(backup), payloads: backup.payloads }));
  });
  app.post('/backups/:name/delete', { config }, async (request, reply) => {
    const { name } = validate(named, request.params);
    await requireBackups().remove(name);
    return sendJson(reply, JSON.stringify({ deleted: name }));
  });
  app.post('/backups/:name/verify', { config }, async (request, reply) => {
    const { name } = validate(named, request.params);
    const { size, payloads } = await requireBackups().verify(name);
    const verified = copyVerdict({ from: 0, size, payloads }, 'payloads').status === 'verified';
    return sendJson(reply, JSON.stringify({ name, events: size, payloads, verified }));
  });
}

function formatBackup({ name, size, time, note }: Backup): object {
  return {
    name,
    events: size,
    lastEventTime: time === undefined ? null : new Date(time).toISOString(),
    checkpoint: note,
  };
}
