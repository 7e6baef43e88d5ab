// The log shows a monitor a fork in a response that arrives after its decision to switch.
import { existsSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo } from 'node:net';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { type Transport } from '../../src/client/transport.ts';
import { createLogSigner } from '../../src/crypto/signer.ts';
import { closeLog } from '../../src/features/closing/service.ts';
import { qedProcesses } from '../../testutils/e2e/harness/processes.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { disksOf, openTestSeries } from '../../testutils/fixtures/series.ts';
import { keyOfSeed } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

const { start, killAll } = qedProcesses();
const opened: (() => unknown)[] = [];
afterEach(async () => {
  await killAll();
  for (const close of opened.splice(0).reverse()) await close();
});

async function serve(route: (path: string) => Promise<Transport>): Promise<string> {
  const server = createServer((request, response) => {
    async function forward(): Promise<void> {
      const [path, body] = [request.url!, await buffer(request)];
      const method = request.method === 'POST' ? 'POST' : 'GET';
      const headers = { 'content-type': 'application/json' };
      const transport = await route(path);
      const signal = new AbortController().signal;
      const { status, bytes } = await transport(method, `http://localhost${path}`, headers, body, signal);
      response.writeHead(status, headers).end(bytes);
    }
    forward().catch(() => response.destroy());
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  opened.push(() => server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it.each([false, true])('switches unless the last response is a fork (%s)', (isForked) =>
  withTempDir(async (directory) => {
    const series = await openTestSeries();
    const liar = await openTestApi({ disks: disksOf('example.org/1', 101) });
    opened.push(series.close, liar.close);
    const [old, next] = [series.logs[0]!, await series.rollOver()];
    await closeLog(liar.node, createLogSigner('example.org/2', keyOfSeed(9)).verifier);
    let stage: 'watching' | 'searching' | 'polling' = 'watching';
    const says = (text: string) => monitor.output().includes(text);
    const oldUrl = await serve(async (path) => {
      if (stage === 'watching' || path !== '/snapshots/latest') return injectTransport(old.app);
      stage = 'polling';
      await until('the decision', () => says('Continuing with'));
      return injectTransport((isForked ? liar : old).app);
    });
    const nextUrl = await serve(async () => {
      if (stage === 'watching') stage = 'searching';
      await until('a poll', () => stage === 'polling');
      return injectTransport(next.app);
    });
    const [state, config] = [join(directory, 'old'), join(directory, 'next.json')];
    const addresses = { bind: '127.0.0.1:0', 'metrics-addr': '127.0.0.1:0' };
    writeFileSync(config, JSON.stringify({ ...addresses, endpoints: nextUrl, log: 'info' }));
    const monitor = start(`agent monitor --endpoints ${oldUrl} --vkey ${old.vkey} --state ${state} -l info
      --successor-config ${config} --every 0.1 --bind 127.0.0.1:0 --metrics-addr 127.0.0.1:0`);

    await until('the outcome', () => says('watching example.org/2') || says('Review and acknowledge'));
    expect([says('ALERT tampering'), existsSync(join(state, 'followed.vkey'))]).toEqual([
      isForked,
      !isForked,
    ]);
    await killAll();
  }),
);
