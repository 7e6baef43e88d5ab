// Runs the script with which the guide lets a customer poll.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { promisify } from 'node:util';
import { boundPort } from '../../src/core/base/address.ts';
import { createClient } from '../../src/client/index-node.ts';
import { findProgram } from '../../testutils/e2e/harness/find-program.ts';
import { API_KEY, withMemoryServer } from '../../testutils/fixtures/memory-server.ts';
import { describeUnless } from '../../testutils/fixtures/prerequisites.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const GUIDE = readFileSync(new URL('../../docs/guides/feed.md', import.meta.url).pathname, 'utf8');
const SECTION = GUIDE.slice(GUIDE.indexOf('## Let a customer poll'));
const SCRIPT = /```sh\n([^`]*)/.exec(SECTION)![1]!;
const CREATE_KEY = /`qed (key create [^`]*)/.exec(SECTION)![1]!;

const range = (from: number, end: number) => Array.from({ length: end - from }, (_, n) => from + n);

describeUnless(!(findProgram('jq') && findProgram('curl')) && 'needs curl and jq')('polling', () => {
  it("gets all of one tenant's events, across an outage between two pages", () =>
    withMemoryServer(async ({ url, vkey, directory }) => {
      let requestsLeft = Infinity;
      const proxy = createServer(({ url: path, headers }, outgoing) => {
        if (--requestsLeft === -1) outgoing.writeHead(503).end('{}');
        else if (requestsLeft < 0) outgoing.destroy();
        else
          request(`${url}${path}`, { headers, agent: false }, (response) =>
            response.pipe(outgoing.writeHead(response.statusCode!)),
          ).end();
      });
      const { out: apiKey } = await runQed(
        `${CREATE_KEY} -e ${url} -k ${API_KEY} --trust ${vkey}`.split(' '),
      );
      await once(proxy.listen(0, '127.0.0.1'), 'listening');
      const env = {
        PATH: process.env['PATH'],
        QED_API_KEY: apiKey.trim(),
        QED_ENDPOINT: `http://127.0.0.1:${boundPort(proxy)}`,
      };
      async function poll(): Promise<number[]> {
        await promisify(execFile)('sh', ['-c', SCRIPT], { cwd: directory, env });
        const lines = readFileSync(`${directory}/events.ndjson`, 'utf8').split('\n').slice(0, -1);
        return lines.map((line) => (JSON.parse(line) as { json: { n: number } }).json.n);
      }
      const client = createClient({ endpoints: [url], apiKey: API_KEY, trust: vkey });
      // Each event states an earlier time than the one before it.
      const add = (tenant: string, numbers: readonly number[]) =>
        client.addBulk(
          numbers.map((n) => ({ n, time: new Date(1.7e12 - n * 1_000).toISOString() })),
          { tenant },
        );
      try {
        expect(await poll()).toEqual([]);
        await add('globex', [-1]);
        await add('acme', [0, 1]);
        expect(await poll()).toEqual([0, 1]);
        expect(await poll()).toEqual([0, 1]);
        await add('acme', range(2, 600));
        await add('acme', range(600, 1_100));
        requestsLeft = 1;
        await expect(poll()).rejects.toThrow('503');
        await add('acme', [1_100]);
        await expect(poll()).rejects.toThrow('curl: (');
        requestsLeft = Infinity;
        expect(await poll()).toEqual([...range(0, 1_002), ...range(2, 1_101)]);
      } finally {
        proxy.close().closeAllConnections();
      }
    }));
});
