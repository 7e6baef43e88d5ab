// Tests the distributed client library: the browser bundle in a real browser, and the package entry
// in Node. Both must accept valid proofs and reject altered ones.
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { build, type BuildOptions } from 'esbuild';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { digestOf } from '../reference/balloon.ts';
import { findBrowser, withPage } from './browser.ts';
import { withTestServer } from '../fixtures/test-server.ts';
import { signedLog } from '../fixtures/signed-log.ts';

const run = promisify(execFile);
const root = fileURLToPath(new URL('../..', import.meta.url));
const browser = findBrowser();
const built = existsSync(join(root, 'dist/src/client/index.js'));

interface Bundle {
  readonly code: string;
  readonly inputs: readonly string[];
  readonly imports: readonly unknown[];
}

/** Bundles the client in memory, with the options of the build. */
async function bundle(): Promise<Bundle> {
  const options = JSON.parse(
    await readFile(join(root, 'scripts/client-bundle.json'), 'utf8'),
  ) as BuildOptions;
  const { metafile, outputFiles } = await build({
    ...options,
    absWorkingDir: root,
    metafile: true,
    write: false,
  });
  const imports = Object.values(metafile.outputs).flatMap((output) => output.imports);
  return { code: outputFiles[0]!.text, inputs: Object.keys(metafile.inputs), imports };
}

interface Case {
  readonly kind: string;
  readonly json: unknown;
  readonly event?: string;
  readonly start?: unknown;
  readonly end?: unknown;
  readonly verdict: string;
}

function makeCases(): { vkey: string; cases: Case[] } {
  const log = signedLog([[digestOf('a'), digestOf('b')], [digestOf('c')], [digestOf('d'), digestOf('a')]]);
  const fork = signedLog([[digestOf('a'), digestOf('b')], [digestOf('x')], [digestOf('d'), digestOf('a')]]);
  const untrusted = signedLog([[digestOf('a')]], { seed: 2 });
  const event = encodeHex(digestOf('b'));
  const present = log.membership(digestOf('b'));
  const absent = log.membership(digestOf('z'));
  const start = log.signedSnapshot(1);
  const end = log.signedSnapshot(4);
  const proof = log.incremental(1, 4);
  const z = encodeHex(digestOf('z'));
  return {
    vkey: log.signer.vkey,
    cases: [
      { kind: 'signed snapshot', json: end, verdict: 'version 4' },
      { kind: 'signed snapshot', json: untrusted.signedSnapshot(0), verdict: 'note-unsigned' },
      { kind: 'signed snapshot', json: { ...end, snapshot: start.snapshot }, verdict: 'snapshot-mismatch' },
      {
        kind: 'signed snapshot',
        json: { ...end, checkpoint: end.checkpoint.replace('\n5\n', '\n6\n') },
        verdict: 'signature-invalid',
      },
      { kind: 'membership', event, json: present, verdict: 'version 1' },
      { kind: 'membership', event: z, json: absent, verdict: 'absent' },
      { kind: 'membership', event: z, json: present, verdict: 'query-mismatch' },
      { kind: 'membership', event, json: { ...present, version: 0 }, verdict: 'hyper-mismatch' },
      {
        kind: 'membership',
        event,
        json: { ...present, history: present.history?.toReversed() },
        verdict: 'history-mismatch',
      },
      { kind: 'membership', event, json: { ...present, extra: true }, verdict: 'proof-malformed' },
      { kind: 'membership', event, json: { ...absent, eventDigest: event }, verdict: 'hyper-mismatch' },
      { kind: 'incremental', json: proof, start, end, verdict: 'grown' },
      {
        kind: 'incremental',
        json: proof,
        start,
        end: fork.signedSnapshot(4),
        verdict: 'consistency-mismatch',
      },
      { kind: 'incremental', json: { ...proof, start: 0 }, start, end, verdict: 'query-mismatch' },
      { kind: 'incremental', json: null, start, end, verdict: 'proof-malformed' },
    ],
  };
}

const given = makeCases();
const expected = given.cases.map(({ verdict }) => verdict);
const checkPath = join(root, 'testutils/e2e/browser-check.js');

describe('the client library, bundled for a browser', () => {
  let made: Bundle;
  beforeAll(async () => {
    made = await bundle();
  });

  it('contains no Node or server code', () => {
    expect(made.imports).toEqual([{ path: './ml-dsa.js', kind: 'dynamic-import', external: true }]);
    // Masking compares with the string "Buffer", which needs no Node.
    expect(made.code).not.toMatch(/["']node:|(?<!")\bBuffer\b|\bprocess\./);
    const server = /-node\.ts$|^src\/server\//;
    expect(made.inputs.filter((path) => server.test(path))).toEqual([]);
    expect(gzipSync(made.code).length).toBeLessThan(142 * 1024);
  });

  const title = 'verifies in a real browser';
  if (browser === undefined) {
    it.skip(`${title}: skipped, no browser found; set CHROME_PATH or install chromium`, () => undefined);
  } else {
    it(title, async () => {
      const files = { '/client.js': made.code, '/check.js': await readFile(checkPath, 'utf8') };
      const script = `Promise.all([import('/client.js'), import('/check.js')])
          .then(([qed, check]) => check.verdicts(qed, ${JSON.stringify(given)}))`;
      expect(await withPage(browser, files, (page) => page.evaluate(script))).toEqual(expected);
    });

    it('suggests --cors-origin when CORS blocks a request', async () => {
      const hintOf = (url: string) => `import('/client.js').then(({ createClient }) =>
        createClient({ endpoints: ['${url}'], trust: 'none', timeoutMs: 500 }).info())
          .then(() => 'responded', ({ code, hint }) => code + ': ' + hint.replace(location.origin, 'ORIGIN'))`;
      const output = await withTestServer(({ url }) =>
        withPage(browser, { '/client.js': made.code }, (page) => page.evaluate(hintOf(url))),
      );
      expect(output).toMatch(/^unreachable: .* --cors-origin ORIGIN\./);
    });
  }
});

describe('the package entry qed/client in Node', () => {
  const title = 'verifies';
  if (!built) {
    it.skip(`${title}: skipped, there is no dist; run npm run build`, () => undefined);
  } else {
    it(title, async () => {
      const script = `import * as qed from 'qed/client';
        import { verdicts } from ${JSON.stringify(checkPath)};
        console.log(JSON.stringify(verdicts(qed, ${JSON.stringify(given)})));`;
      const { stdout } = await run('node', ['--input-type=module', '-e', script], { cwd: root });
      expect(JSON.parse(stdout)).toEqual(expected);
    });
  }
});
