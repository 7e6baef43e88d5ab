// Serves an archive over HTTP on the same paths as a node.
import { type FastifyBaseLogger } from 'fastify';
import { QedError } from '../base/errors.ts';
import { type ApiKey, type Permission } from '../http/auth.ts';
import { createApp, OCTETS, type App } from '../http/create-server.ts';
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

export async function buildMirror({ files, eventKeys = [], logger }: MirrorOptions): Promise<App> {
  const app = await createApp({
    access: () => ({ keys: eventKeys }),
    logger,
    allowedHosts: ['*'],
    corsOrigins: ['*'],
  });

  function serve(route: string, scope: Permission, type: string, caching: string): void {
    app.get(route, { config: { scope } }, async (request, reply) => {
      const path = request.url.split('?', 1)[0]!.slice(1);
      const file = await files.get(path);
      if (!file) throw new QedError('not-found', `${path.slice(0, 100)} not found`);
      return reply.header('content-type', type).header('cache-control', caching).send(file.bytes);
    });
  }

  serve(`/${CHECKPOINT}`, 'read', TEXT, 'no-cache');
  serve('/tile/*', 'read', OCTETS, CACHE_IMMUTABLE);
  if (eventKeys.length > 0) serve(`/${PRIVATE}/*`, 'read-private', OCTETS, 'no-store');
  return app;
}
