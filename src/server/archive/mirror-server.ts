// Serves an archive over HTTP with the paths of a node, and its rules for hosts and origins.
import { type FastifyBaseLogger } from 'fastify';
import { QedError } from '../../core/base/errors.ts';
import { type Access, type ApiKey, type Permission } from '../http-toolkit/auth.ts';
import { createApp, OCTETS, type App, type AppOptions } from '../http-toolkit/create-server.ts';
import { type Files } from '../storage/archive-files.ts';
import { PRIVATE } from './chunks.ts';
import { CHECKPOINT } from './signed-notes.ts';

export interface MirrorOptions extends Pick<AppOptions, 'allowedHosts' | 'corsOrigins' | 'tls' | 'limits'> {
  readonly files: Files;
  /** API keys that may read the private files. Without one, these are not served. */
  readonly eventKeys?: readonly ApiKey[] | undefined;
  /** True if the checkpoint, tiles and membership proofs need no key. */
  readonly publicProofs?: boolean | undefined;
  readonly logger: FastifyBaseLogger;
}

const TEXT = 'text/plain; charset=utf-8';
const CACHE_IMMUTABLE = 'max-age=31536000, immutable';

/** Entries can confirm a guessed payload, so they are private even if no key could read them. */
export function mirrorAccess({
  eventKeys = [],
  publicProofs = false,
}: Pick<MirrorOptions, 'eventKeys' | 'publicProofs'>): Access {
  return { keys: eventKeys, hasKeyFile: true, readsNeedKey: !publicProofs, publicProofs };
}

export async function buildMirror(options: MirrorOptions): Promise<App> {
  const {
    files,
    eventKeys = [],
    publicProofs,
    logger,
    allowedHosts,
    corsOrigins,
    tls,
    limits = {},
  } = options;
  const access = mirrorAccess(options);
  const app = await createApp({ access: () => access, logger, allowedHosts, corsOrigins, tls, limits });

  function serve(route: string, scope: Permission, type: string, caching: string): void {
    app.get(route, { config: { scope } }, async (request, reply) => {
      const path = request.url.split('?', 1)[0]!.slice(1);
      const file = await files.get(path);
      if (!file) throw new QedError('not-found', `${path.slice(0, 100)} not found`);
      return reply.header('content-type', type).header('cache-control', caching).send(file.bytes);
    });
  }

  serve(`/${CHECKPOINT}`, 'read', TEXT, 'no-cache');
  serve('/tile/*', 'read', OCTETS, `${publicProofs ? 'public' : 'private'}, ${CACHE_IMMUTABLE}`);
  if (eventKeys.length > 0) serve(`/${PRIVATE}/*`, 'read-private', OCTETS, 'no-store');
  return app;
}
