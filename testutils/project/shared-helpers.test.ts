// Fails when product code reimplements a helper from src/core/base.
import { readSources } from './sources.ts';

const RULES = [
  {
    helper: 'src/core/base/atomic-file.ts',
    pattern: /\brename(Sync)?\(/,
    sample: 'renameSync(temporary, path)',
    exceptions: [
      // Writes through the injectable Disk.
      'src/server/storage/disk.ts',
      // These files move existing files or directories.
      'src/server/consensus/trace/trace-file.ts',
      'src/server/runtime/startup/rebuild.ts',
      'src/server/runtime/startup/data-directory.ts',
      'src/server/runtime/startup/old-data.ts',
      'src/server/state/hyper-disk/tree-store.ts',
    ],
  },
  {
    helper: 'src/core/base/http/http-client.ts',
    pattern:
      /(?<![.\w]|async )fetch\(|globalThis\.fetch|'undici'|\bhttps?\.(request|get)\(|\b(request|get)\b[^;]*from 'node:https?'/m,
    sample: 'await fetch(url)',
    // Browser code and specialised transports.
    exceptions: [
      'src/web/',
      'cmd/cli/container-health.ts',
      'cmd/demo/proxy.ts',
      'cmd/demo/toolbar.ts',
      'src/server/http-toolkit/outbound.ts',
      'src/server/consensus/etcd/client.ts',
      'src/server/consensus/peers/',
    ],
  },
  {
    helper: 'src/core/base/retry.ts',
    pattern: /(_MS|Ms) \* 2 \*\* /,
    sample: 'DELAY_MS * 2 ** attempt',
    // Scales a timeout, not a retry delay.
    exceptions: ['src/server/consensus/etcd/client.ts'],
  },
  {
    helper: 'src/core/base/mutex.ts',
    pattern: /= ([\w.#]+)\.then\(.*\n\s*\1 = |\s([\w.#]+) = \2\s*\.then\(/,
    sample: 'const result = last.then(work);\nlast = result.catch(ignore);',
    // A failed flush must fail all later ones, which Mutex does not do.
    exceptions: ['src/server/storage/write-buffer.ts', 'src/delivery/feed/batches.ts'],
  },
  {
    helper: 'src/core/base/sleep.ts',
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
