// The server of the lab: its pages, and the relay between them.
import { type FastifyBaseLogger } from 'fastify';
import { createApp, type App } from '../../src/server/http-toolkit/create-server.ts';
import {
  consoleRoutes,
  POLICY,
  readConsole,
  type ConsolePages,
  type FileName,
} from '../../src/server/api/console-routes.ts';
import { openRelay } from './relay.ts';

const SCRIPT = 'text/javascript; charset=utf-8';
const FILES: readonly FileName[] = [
  ['/', 'lab/index.html', 'text/html; charset=utf-8'],
  ['/lab.js', 'lab/lab.js', SCRIPT],
  ['/alarm.js', 'lab/alarm.js', SCRIPT],
  ['/lab.css', 'lab/lab.css', 'text/css; charset=utf-8'],
  ['/lab.svg', 'console.svg', 'image/svg+xml'],
];

/** The console's content security policy, plus one worker: /alarm.js. */
const LAB_POLICY = [
  ...POLICY.filter((rule) => !rule.startsWith('trusted-types')),
  "worker-src 'self'",
  'trusted-types alarm',
];

export interface LabOptions {
  readonly pages: ConsolePages;
  readonly logger: FastifyBaseLogger;
}

/** Undefined if the pages were not built. */
export function readLab(): ConsolePages | undefined {
  return readConsole(import.meta.dirname, FILES);
}

export async function buildLab({ pages, logger }: LabOptions): Promise<App> {
  const app = await createApp({
    access: () => ({ keys: [] }),
    logger,
  });
  consoleRoutes(app, pages, LAB_POLICY);
  const relay = openRelay(app.server);
  app.addHook('preClose', relay.close);
  return app;
}
