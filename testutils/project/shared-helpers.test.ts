// Fails when product code reimplements a helper from src/base.
import { readSources } from './sources.ts';

const RULES = [
  {
    helper: 'src/base/atomic-file.ts',
    pattern: /\brename(Sync)?\(/,
    sample: 'renameSync(temporary, path)',
    exceptions: [
      // Writes through the injectable Disk.
      'src/storage/disk.ts',
      // These files move existing files or directories.
      'src/consensus/trace/trace-file.ts',
      'src/node/startup/rebuild.ts',
      'src/node/startup/data-directory.ts',
      'src/state/hyper-disk/tree-store.ts',
    ],
  },
  {
    helper: 'src/base/http/http-client.ts',
    pattern:
      /(?<![.\w]|async )fetch\(|globalThis\.fetch|'undici'|\bhttps?\.(request|get)\(|\b(request|get)\b[^;]*from 'node:https?'/m,
    sample: 'await fetch(url)',
    // Browser code and specialised transports.
    exceptions: [
      'src/web/',
      'cmd/cli/container-health.ts',
      'cmd/demo/proxy.ts',
      'cmd/demo/toolbar.ts',
      'src/http/outbound.ts',
      'src/consensus/etcd/client.ts',
      'src/consensus/peers/',
    ],
  },
  {
    helper: 'src/base/retry.ts',
    pattern: /(_MS|Ms) \* 2 \*\* /,
    sample: 'DELAY_MS * 2 ** attempt',
    // Scales a timeout, not a retry delay.
    exceptions: ['src/consensus/etcd/client.ts'],
  },
  {
    helper: 'src/base/mutex.ts',
    pattern: /= ([\w.#]+)\.then\(.*\n\s*\1 = |\s([\w.#]+) = \2\s*\.then\(/,
    sample: 'const result = last.then(work);\nlast = result.catch(ignore);',
    // A failed flush must fail all later ones, which Mutex does not do.
    exceptions: ['src/storage/write-buffer.ts', 'src/feed/batches.ts'],
  },
  {
    helper: 'src/base/sleep.ts',
    pattern: /, undefined, \{ signal[^}]*\}\)\.catch\(|=> setTimeout\(resolve, /,
    sample: 'new Promise((resolve) => setTimeout(resolve, ms))',
    exceptions: [],
  },
];

/** Matches a local declaration that shadows the global, such as a peer's `fetch`. */
const LOCAL_FETCH = /function fetch\(|[{,] fetch(, [\w, ]+)? \}/;

const product = [...readSources()]
  .filter(([file]) => /^(src|agents|cmd)\//.test(file) && !/\.(test|suite)\./.test(file))
  .map(([file, source]) => {
    const code = source.replace(/^\s*(\/\/|\/?\*).*$/gm, '');
    return { file, code: LOCAL_FETCH.test(code) ? code.replaceAll(' fetch(', '') : code };
  });

test.each(RULES)('no product file reimplements $helper', ({ helper, pattern, sample, exceptions }) => {
  expect(sample).toMatch(pattern);
  const allowed = [helper, ...exceptions];
  const copies = product.filter(
    ({ file, code }) => !allowed.some((prefix) => file.startsWith(prefix)) && pattern.test(code),
  );
  expect(copies.map(({ file }) => file)).toEqual([]);
});
