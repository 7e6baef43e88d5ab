// Serves an archive over HTTP on the same paths as a node.
import { type FastifyBaseLogger } from 'fastify';
import { Registry } from 'prom-client';
import { QedError } from '../base/errors.ts';
import { type ApiKey } from '../http/auth.ts';
import { createApp, OCTETS, type App } from '../http/create-server.ts';
import { requestSeconds } from '../http/metrics.ts';
import { type Files } from '../storage/archive-files.ts';
import { PRIVATE } from './chunks.ts';
import { CHECKPOINT } from './signed-notes.ts';

export interface MirrorOptions {
  readonly files: Files;
  /** API keys that may read the private files. Without one, these are not served. */
  readonly eventKeys?: readonly ApiKey[] | undefined;
  readonly logger: FastifyBaseLogger;
}

const TEXT = 'text/plain; charset=utf-8';
const CACHE_IMMUTABLE = 'public, max-age=31536000, immutable';
const config = { scope: 'read' } as const;

export async function buildMirror({ files, eventKeys = [], logger }: MirrorOptions): Promise<App> {
  const app = await createApp({
    access: () => ({ keys: eventKeys }),
    metrics: { requestSeconds: requestSeconds([new Registry()]) },
    logger,
    allowedHosts: ['*'],
    corsOrigins: ['*'],
  });

  app.get(`/${CHECKPOINT}`, { config }, async (_request, reply) => {
    const { bytes } = (await files.get(CHECKPOINT)) ?? missing(CHECKPOINT);
    return reply.header('content-type', TEXT).header('cache-control', 'no-cache').send(bytes);
  });
  app.get('/tile/*', { config }, async (request, reply) => {
    const path = request.url.split('?', 1)[0]!.slice(1);
    const { bytes } = (await files.get(path)) ?? missing(path);
    return reply.header('content-type', OCTETS).header('cache-control', CACHE_IMMUTABLE).send(bytes);
  });
  if (eventKeys.length > 0)
    app.get(`/${PRIVATE}/*`, { config: { scope: 'read-private' } }, async (request, reply) => {
      const path = request.url.split('?', 1)[0]!.slice(1);
      const { bytes } = (await files.get(path)) ?? missing(path);
      return reply.header('content-type', OCTETS).header('cache-control', 'no-store').send(bytes);
    });
  return app;
}

function missing(path: string): never {
  throw new QedError('not-found', `${path.slice(0, 100)} not found`);
}
