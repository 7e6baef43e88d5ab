// Serves the console at /, built from src/web into dist/web. It is an ordinary API client with no
// special privileges. `qed lab` serves its pages the same way.
import { readFileSync } from 'node:fs';
import { hash } from 'node:crypto';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';
import { sendShared, type App } from '../http-toolkit/create-server.ts';
import { acceptsGzip } from '../http-toolkit/connections/compression.ts';

interface PageFile {
  readonly type: string;
  readonly bytes: Buffer;
  readonly tag: string;
}

/** The files of the console, by their paths. */
export type ConsolePages = ReadonlyMap<string, PageFile>;

/** The path under which it is served, its name in dist/web, and its type. */
export type FileName = readonly [path: string, name: string, type: string];

const VERIFIER = '/verifier.html';
const ADMIN = '/admin';
const DOCS = '/docs';

export const FILES: readonly FileName[] = [
  ['/', 'index.html', 'text/html; charset=utf-8'],
  [VERIFIER, 'verifier.html', 'text/html; charset=utf-8'],
  ['/keep-evidence.html', 'keep-evidence.html', 'text/html; charset=utf-8'],
  ['/console.js', 'console.js', 'text/javascript; charset=utf-8'],
  ['/ml-dsa.js', 'ml-dsa.js', 'text/javascript; charset=utf-8'],
  ['/console.css', 'console.css', 'text/css; charset=utf-8'],
  ['/console.svg', 'console.svg', 'image/svg+xml'],
  ...['de', 'fr', 'es', 'ja'].map((language): FileName => [
    `/texts-${language}.json`,
    `texts-${language}.json`,
    'application/json; charset=utf-8',
  ]),
  [ADMIN, 'admin.html', 'text/html; charset=utf-8'],
  ['/admin.js', 'admin.js', 'text/javascript; charset=utf-8'],
  ['/admin.css', 'admin.css', 'text/css; charset=utf-8'],
  // For applications to copy. Importing it from here would run a node's code in their origin.
  ['/viewer.js', 'viewer.js', 'text/plain; charset=utf-8'],
  [DOCS, 'docs.html', 'text/html; charset=utf-8'],
  ['/docs.js', 'docs.js', 'text/javascript; charset=utf-8'],
  ['/swagger-ui-bundle.js', 'swagger-ui-bundle.js', 'text/javascript; charset=utf-8'],
  ['/swagger-ui-bundle.js.LICENSE.txt', 'swagger-ui-bundle.js.LICENSE.txt', 'text/plain; charset=utf-8'],
  ['/swagger-ui.css', 'swagger-ui.css', 'text/css; charset=utf-8'],
];

/** Content security policy: no external resources, inline scripts or cross-origin requests. */
export const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  'trusted-types search-worker',
];

/** The style sheet of Swagger UI embeds its icons. */
const DOCS_POLICY = POLICY.map((rule) => (rule.startsWith('img-src') ? `${rule} data:` : rule));

/** The policy that lets pages of these origins show the console in a frame. */
export function embeddable(origins: readonly string[] = []): string[] {
  const ancestors = `frame-ancestors ${origins.join(' ') || "'none'"}`;
  return POLICY.map((rule) => (rule.startsWith('frame-ancestors') ? ancestors : rule));
}

const HEADERS = {
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  // Browsers revalidate on each load, so upgrades take effect immediately.
  'cache-control': 'no-cache',
  vary: 'accept-encoding',
};

/** The pages of the console. Undefined if they were not built. */
export function readConsole(folder?: string, files = FILES): ConsolePages | undefined {
  return readBuilt(
    (built) => new Map(files.map(([path, name, type]) => [path, readPage(join(built, name), type)])),
    folder,
  );
}

/** The single-file cluster visualization. Undefined if it was not built. */
export function readWatchPage(): Buffer | undefined {
  return readBuilt((built) => readFileSync(join(built, 'watch.html')));
}

/** Searches `folder` and its ancestors for `dist/web`. */
function readBuilt<Found>(read: (built: string) => Found, folder = import.meta.dirname): Found | undefined {
  try {
    return read(join(folder, 'dist', 'web'));
  } catch {
    const above = dirname(folder);
    return above === folder ? undefined : readBuilt(read, above);
  }
}

function readPage(path: string, type: string): PageFile {
  const bytes = readFileSync(path);
  return { type, bytes, tag: `"${hash('sha256', bytes).slice(0, 32)}"` };
}

export function consoleRoutes(app: App, pages: ConsolePages, policy = POLICY): void {
  const headers = { ...HEADERS, 'content-security-policy': policy.join('; ') };
  const config = { scope: 'anyone', ignoresUnknownParameters: true } as const;
  for (const [path, { type, bytes, tag }] of pages) {
    // Compressed on first use and off the event loop, to delay neither startup nor appends.
    let zipped: Promise<Buffer> | undefined;
    app.get(path, { config, schema: { hide: true } }, async (request, reply) => {
      reply.headers({ ...headers, 'content-type': type, etag: tag });
      // A stricter policy inside the file covers its inline code, also offline.
      if (path === VERIFIER) reply.header('content-security-policy', "frame-ancestors 'none'");
      // Not even a site that embeds the viewer may frame the pages that change the log.
      if (path === ADMIN) reply.header('content-security-policy', POLICY.join('; '));
      if (path === DOCS) reply.header('content-security-policy', DOCS_POLICY.join('; '));
      if (request.headers['if-none-match'] === tag) return reply.code(304).send();
      if (!acceptsGzip(request.headers['accept-encoding'])) return sendShared(reply, bytes);
      zipped ??= promisify(gzip)(bytes, { level: 9 });
      return sendShared(reply.header('content-encoding', 'gzip'), await zipped);
    });
  }
}
