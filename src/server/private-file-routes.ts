// The files of an archive that tlog-tiles does not define, so that a node can be read like one.
import { z } from 'zod';
import { PRIVATE } from '../archive/chunks.ts';
import { CUTOFF } from '../archive/cutoff-file.ts';
import { encodeU64 } from '../crypto/encoding.ts';
import { FORMAT, FORMAT_CONTENT } from '../archive/format-file.ts';
import { QedError } from '../base/errors.ts';
import { OCTETS, type App } from '../http/create-server.ts';
import { errorResponses, octets } from '../http/schemas.ts';
import { readPrivateFile } from '../node/archive/private-files.ts';
import { type Node } from '../node/node.ts';
import { type ScheduleRead } from './scheduled-reads.ts';

export function privateRoutes(app: App, { reader, expiryCutoff }: Node, schedule: ScheduleRead): void {
  app.get(
    `/${FORMAT}`,
    {
      config: { scope: 'read', consistency: 'stale' },
      schema: {
        tags: ['tlog-tiles'],
        summary: 'Get the version of the archive format',
        response: { 200: { content: { 'text/plain': { schema: z.string() } } }, ...errorResponses },
      },
    },
    (_request, reply) => reply.header('content-type', 'text/plain; charset=utf-8').send(FORMAT_CONTENT),
  );
  app.get(
    `/${PRIVATE}/*`,
    {
      // Chunks mix tenants and include the tenant secret: never allow a key bound to a tenant.
      config: { scope: 'read-private' },
      schema: {
        tags: ['tlog-tiles'],
        summary: 'Get private/headers/<index>/<slot>, private/payloads/<index>/<slot> or private/cutoff',
        response: { 200: { content: { [OCTETS]: { schema: octets } } }, ...errorResponses },
      },
    },
    async (request, reply) => {
      const path = request.url.split('?', 1)[0]!.slice(1);
      const bytes =
        path === CUTOFF
          ? encodeU64(await expiryCutoff())
          : await schedule(reply, () => readPrivateFile(reader, path));
      if (!bytes) throw new QedError('not-found', 'invalid chunk path');
      // Without the slot, which every access event advances.
      if (path !== CUTOFF) app.countRead?.(request, 'exports', path.slice(0, path.lastIndexOf('/')));
      return reply.header('content-type', OCTETS).header('cache-control', 'no-store').send(bytes);
    },
  );
}
