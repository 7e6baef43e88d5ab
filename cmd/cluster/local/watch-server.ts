// Serves the qed cluster watch page and its trace data.
import type { Logger } from 'pino';
import { z } from 'zod';
import { QedError } from '../../../src/core/base/errors.ts';
import { singleKey } from '../../../src/server/http-toolkit/auth.ts';
import { validate } from '../../../src/server/http-toolkit/validation.ts';
import { createApp, NDJSON, type App } from '../../../src/server/http-toolkit/create-server.ts';
import { readWatchPage } from '../../../src/server/api/console-routes.ts';

/** Returns a node's trace starting at `since`, or the node list if `node` is undefined. */
export type TraceSource = (node: string | undefined, since: string) => Promise<string>;

/** Requires a key, because other local users can reach the port. */
export async function buildWatch(key: string, source: TraceSource, logger: Logger): Promise<App> {
  const page = readWatchPage();
  if (!page) throw new QedError('not-found', 'the watch page is not built: run npm run build');
  const app = await createApp({
    access: () => ({ keys: [singleKey(key)], readsNeedKey: true }),
    logger,
  });
  app.get('/', { config: { scope: 'anyone' } }, (_request, reply) =>
    reply
      .header('content-type', 'text/html; charset=utf-8')
      // The page declares the rest of its content security policy.
      .header('content-security-policy', "frame-ancestors 'none'")
      .send(page),
  );
  const query = z.object({ node: z.string().optional(), since: z.string().regex(/^\d{1,16}$/) });
  app.get('/trace', { config: { scope: 'read' } }, async (request, reply) => {
    const { node, since } = validate(query, request.query);
    return reply.header('content-type', NDJSON).send(await source(node, since));
  });
  return app;
}
