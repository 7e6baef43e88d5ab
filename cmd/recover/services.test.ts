// The backup, the audit and the feed continue through recoveries from the archive to standby keys.
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { createClient } from '../../src/client/index-node.ts';
import { fetchTransport, type Transport } from '../../src/client/transport/transport.ts';
import { type Server } from '../../src/server/api/server.ts';
import { withFeed } from '../../testutils/fixtures/feed-daemon.ts';
import { withReceiver } from '../../testutils/fixtures/feed-receiver.ts';
import { newKey, recoverIn } from '../../testutils/fixtures/recovery.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import {
  isReady,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../testutils/fixtures/servers.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';

/** The trust file of generation N is `trustN`, and lists the key of N + 1 as its standby. */
function machineIn(cluster: TestCluster) {
  const file = (name: string): string => join(cluster.path, name);
  const vkeyOf = (n: number) => readFileSync(`${newKey(cluster, n).logKeyPath}.pub`, 'utf8').trim();
  let generation = 1;
  let server: Server;
  const install = (trust: string) =>
    writeFileSync(file(`trust${generation}`), `next ${vkeyOf(generation + 1)}\n${trust}`);
  install(`log ${vkeyOf(1)}\nquorum none\n`);
  const transport: Transport = (method, url, ...rest) =>
    fetchTransport()(method, url.replace(/^http:\/\/[^/]+/, `http://${server.addresses.httpAddr}`), ...rest);
  return {
    file,
    transport,
    /** Runs the node for `work`, after adding the events. Stopping it archives them. */
    async serve(events: readonly string[], work?: () => Promise<unknown>) {
      const archive = { store: openDirectory(file('archive')), everyMs: 20 };
      server = await cluster.start(`n${generation}`, {
        ...newKey(cluster, generation),
        archive,
      });
      await until('the node is ready', () => isReady(server));
      const client = createClient({
        endpoints: ['http://log'],
        trust: vkeyOf(generation),
        apiKey: OPERATOR_KEY,
        transport,
      });
      for (const event of events) await client.add(event, { tenant: 'acme' });
      await work?.();
      await cluster.stopGracefully(server);
    },
    async recover() {
      const archive = openDirectory(file('archive'));
      const trust = readFileSync(file(`trust${generation++}`), 'utf8');
      const options = { trust, archive, from: archiveFiles(archive), acceptsDataLoss: true };
      install((await recoverIn(cluster, `n${generation}`, options, generation)).trust);
    },
    /** `@name` is a file. Returns the exit code and the output. */
    async qed(line: string) {
      const args = line.split(' ').map((arg) => (arg.startsWith('@') ? file(arg.slice(1)) : arg));
      const { exitCode, out, err } = await runQed(args, { configHome: file('home'), network: { transport } });
      return `${exitCode} ${out} ${err}`.replace(/\s+/g, ' ');
    },
  };
}

it.each([
  ['audit @archive --state-dir @state', (n: number) => `^0 log/${n}: `, () => '^2 .*under its standby key'],
  ['archive copy --from @archive --to @backup', (n: number) => `^0 .* of log/${n};`, undefined],
])('continues %s through two recoveries, and names the right origin', (line, passed, outdated) =>
  withTestCluster(async (cluster) => {
    const machine = machineIn(cluster);
    const run = (n: number) => machine.qed(`${line} --trust @trust${n}`);
    await machine.serve(['first']);
    expect(await run(1)).toMatch(new RegExp(passed(1)));
    for (const n of [2, 3]) {
      await machine.serve([`before ${n}`]);
      await machine.recover();
      // All services restart at once, so the node may not have published yet.
      expect(await run(n)).toMatch(new RegExp(passed(n - 1)));
      await machine.serve([`after ${n}`]);
      expect(await run(n - 1)).toMatch(new RegExp((outdated ?? passed)(n)));
      expect(await run(n)).toMatch(new RegExp(passed(n)));
    }
  }),
);

it('accepts an earlier origin for a state directory only from an archive that was just taken over', () =>
  withTestCluster(async (cluster) => {
    const machine = machineIn(cluster);
    const keep = (name: string) => cpSync(machine.file('archive'), machine.file(name), { recursive: true });
    const audit = (name: string) => machine.qed(`audit @${name} --state-dir @state --trust @trust2 --wait 0`);
    await machine.serve(['first']);
    keep('abandoned');
    await machine.recover();
    keep('rolled-back');
    expect(await audit('abandoned')).toMatch(/^2 .*has replaced/);
    await machine.serve(['second']);
    expect(await audit('archive')).toMatch(/^0 /);
    expect(await audit('rolled-back')).toMatch(/^[12] /);
  }));

it.each(['kept', 'lost'])('feeds all events after the cut to a "now" entry whose position is %s', (state) =>
  withTestCluster((cluster) => {
    const machine = machineIn(cluster);
    const { file, transport } = machine;
    const events: unknown[] = [];
    const feed = (n: number) =>
      `feed --list ${file('list')} --state-dir ${file('state')} --allow-network 127.0.0.1 -k ${OPERATOR_KEY} --trust ${file(`trust${n}`)}`;
    const feedUntil = (n: number, text: string, count: number) =>
      withFeed(
        feed(n),
        async ({ logged }) => {
          await until(text, () => logged.join().includes(text) && events.length === count);
          expect(logged.join()).not.toMatch(/append the lost events|repeat the command/);
        },
        transport,
      );
    return withReceiver(
      (batch) => (events.push(...batch.map(({ event }) => event)), 200),
      async (url) => {
        writeFileSync(
          file('list'),
          JSON.stringify({ feeds: [{ name: 'a', tenant: 'acme', url, start: 'now' }] }),
        );
        await machine.serve(['history'], () => machine.qed(`${feed(1)} --once`));
        cpSync(file('archive'), file('uploaded'), { recursive: true });
        await machine.serve(['lost 1', 'lost 2'], () => machine.qed(`${feed(1)} --once`));
        rmSync(file('archive'), { recursive: true });
        renameSync(file('uploaded'), file('archive'));
        await machine.recover();
        await machine.serve(['new 1', 'new 2'], async () => {
          if (state === 'lost') rmSync(file('state'), { recursive: true });
          else await feedUntil(1, 'until a restart with the new trust file', 2);
          await feedUntil(2, state === 'lost' ? 'has no saved positions' : 'continues from the cut', 4);
        });
        expect(events).toEqual(['lost 1', 'lost 2', 'new 1', 'new 2']);
      },
    );
  }),
);
