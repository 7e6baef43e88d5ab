// A web page without the key attacks `qed archive serve` on the machine of its visitor.
import { request } from 'node:http';
import { startArchiveServer } from '../../cmd/archive/archive-server.ts';
import { createProcessContext } from '../../cmd/cli/process-context.ts';
import { type MirrorOptions } from '../../src/server/archive/mirror-server.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { memoryObjectStore } from '../fakes/memory-object-store.ts';
import { publishLog } from '../fixtures/publish-log.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { signedLog } from '../fixtures/signed-log.ts';
import { silent } from '../fixtures/silent-logger.ts';

const PAGE = 'https://evil.example';

/** Confirms a guess, and lists the entries in two ways. */
const REQUESTS: readonly (readonly [path: string, body?: string])[] = [
  ['/proofs/membership', '{"event":"secret"}'],
  ['/tile/entries/000.p/1'],
  ['/events?from=0'],
];

/** The status and the allowed origin. Unlike fetch, this can set the Host header. */
function send(url: string, body: string | undefined, headers: object): Promise<string> {
  const options = {
    method: body ? 'POST' : 'GET',
    headers: { 'content-type': 'application/json', origin: PAGE, ...headers },
    agent: false,
  };
  return new Promise((resolve, reject) => {
    request(url, options, (response) => {
      resolve(`${response.resume().statusCode} ${response.headers['access-control-allow-origin'] ?? 'none'}`);
    })
      .on('error', reject)
      .end(body);
  });
}

it.each<[string, Partial<MirrorOptions>, string, string]>([
  ['by default', {}, '401 none', '401 none'],
  ['with --public-proofs', { publicProofs: true }, '200 none', '421 none'],
  [
    'with every flag',
    { publicProofs: true, corsOrigins: [PAGE], allowedHosts: ['evil.example'] },
    `200 ${PAGE}`,
    `200 ${PAGE}`,
  ],
])('answers a foreign page and a rebound host name %s', async (_name, settings, foreign, rebound) => {
  const store = memoryObjectStore();
  const log = signedLog([payloadRequest(['secret'])]);
  await publishLog(store, log);
  const { defer, close } = new Cleanup();
  const options = {
    ...settings,
    files: archiveFiles(store),
    trust: trustKey(log.signer.verifier),
    checkHistory: () => Promise.resolve(),
    eventKeys: [singleKey('key')],
    listener: { address: { host: '127.0.0.1', port: 0 }, flag: '', allowPortFallback: false },
    logger: silent,
  };
  try {
    const { url } = await startArchiveServer(options, {
      ...createProcessContext(),
      defer,
      progress: () => undefined,
    });
    for (const [path, body] of REQUESTS) {
      const answers = [{}, { host: 'evil.example' }, { 'api-key': 'key' }].map((headers) =>
        send(url + path, body, headers),
      );
      expect([path, ...(await Promise.all(answers))]).toEqual([
        path,
        foreign,
        rebound,
        expect.stringMatching(/^200/),
      ]);
    }
    for (const path of ['/search?q=secret&proofs=true', '/search/stats?by=message']) {
      expect(await send(url + path, undefined, {})).toMatch(/^401/);
      expect(await (await fetch(url + path, { headers: { 'api-key': 'key' } })).text()).toContain('"secret"');
    }
  } finally {
    await close();
  }
});
