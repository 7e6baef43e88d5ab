// Every command that accepts a trust flag must fail if the log does not satisfy it.
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from '../src/client/index-node.ts';
import { createLogSigner } from '../src/core/crypto/signer.ts';
import { skipBackoff } from '../testutils/fakes/skip-backoff.ts';
import { type RunOptions, runQed } from '../testutils/fixtures/run-client.ts';
import { keyOfSeed, witness } from '../testutils/fixtures/signed-log.ts';
import {
  API_KEY,
  useMemoryServer,
  withMemoryServer,
  type MemoryServer,
} from '../testutils/fixtures/memory-server.ts';
import { flatten } from './cli/command-tree.ts';
import { describeCommands } from './main.ts';

const TRUST_FLAGS = ['trust', 'heads', 'max-age'];
const OTHER_VKEY = createLogSigner('example.org/log', keyOfSeed(2)).vkey;

/** Arguments with which each command succeeds. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  'client add': '--event b',
  add: 'b',
  verify: '$DIR/proof --event a --vkey $VKEY',
  import: '--format text',
  'client membership': '--event a --save $DIR/proof',
  search: 'label:x',
  feed: 'nothing --once --cursor $DIR/$NAME --post http://127.0.0.1:1',
  'client incremental': '--start 0 --end 0',
  'client get': '',
  'client verify': '$DIR/proof --event a --vkey $VKEY',
  'client info': '',
  console: '',
  'key create': '$NAME --scope read',
  'key list': '',
  'key rotate': 'app',
  'key confirm': '',
  'key revoke': 'app',
  'token create': '',
  'rules set': 'a=/a',
  'rules show': '',
  'rules test': '$DIR/records',
  'retention set': '--no-hold',
  'retention show': '',
  erase: '--version 0 --reason r',
};

/** The command that must run first. */
const SETUP: Readonly<Record<string, string>> = {
  verify: 'client membership --event a --save $DIR/proof',
  'client verify': 'client membership --event a --save $DIR/proof',
  'key rotate': 'key create app --scope read',
  'key confirm': 'key create app --scope read',
  'key revoke': 'key create app --scope read',
  'rules show': 'rules set a=/a',
  'rules test': 'rules set a=/a',
};

/** Commands that do not use the shared connection flags with one log, and have their own tests. */
const OTHERS = /^(?:recover|gateway|relay|agent|store|audit|archive|notifierstore)\b/;

async function qed(log: MemoryServer, line: string, options: RunOptions = {}) {
  const args = line.replaceAll('$DIR', log.directory).replaceAll('$VKEY', log.vkey).split(/ +/);
  if (line.includes('--save')) rmSync(join(log.directory, 'proof'), { force: true });
  const stdin = new TextEncoder().encode('add_log a b\n');
  return runQed([...args, '-e', log.url, '-k', API_KEY], { stdin, ...options });
}

const listCommands = async () =>
  flatten(await describeCommands())
    .map(({ path, flags }) => ({
      name: path.join(' '),
      flags: flags.map(({ name }) => name),
    }))
    .filter(({ name, flags }) => flags.some((flag) => TRUST_FLAGS.includes(flag)) && !OTHERS.test(name));

it('lists every command that accepts a trust flag', async () => {
  expect((await listCommands()).map(({ name }) => name).sort()).toEqual(Object.keys(ARGUMENTS).sort());
});

const seeded = new Set<string>();
const withSharedLog = useMemoryServer();
/** A command that changes keys, rules or retention would affect the others. */
const logFor = (name: string): typeof withSharedLog =>
  /^(?:client|search|console|token|key list|retention show)/.test(name) ? withSharedLog : withMemoryServer;

it.each(Object.keys(ARGUMENTS))('qed %s applies its trust flags', (name) =>
  logFor(name)(async (log) => {
    const { flags } = (await listCommands()).find((command) => command.name === name)!;
    const { url, vkey, directory } = log;
    const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
    if (!seeded.has(url)) await client.add('a', { labels: ['x'] });
    seeded.add(url);
    const setup = SETUP[name];
    if (setup !== undefined) expect(await qed(log, setup)).toMatchObject({ exitCode: 0 });
    writeFileSync(join(directory, 'records'), '{"a":1}\n');
    writeFileSync(join(directory, 'policy'), `log ${vkey}\nwitness w ${witness(3).vkey}\nquorum w\n`);
    writeFileSync(
      join(directory, 'heads'),
      JSON.stringify({ format: 'qed-heads/v1', heads: { [OTHER_VKEY]: {} } }),
    );

    let count = 0;
    const line = (): string => `${name} ${ARGUMENTS[name]!.replace('$NAME', `key${count++}`)}`.trim();
    const withoutKey = (): string => line().replace(' --vkey $VKEY', '');
    const timeout = flags.includes('timeout') ? ' --timeout 0.5' : '';
    const failures: Readonly<Record<string, () => ReturnType<typeof qed>>> = {
      trust: () => qed(log, `${withoutKey()} --vkey ${OTHER_VKEY}`),
      heads: () => qed(log, `${withoutKey()} --trust $VKEY --heads $DIR/heads`),
      policy: () => qed(log, `${withoutKey()} --trust $DIR/policy${timeout}`, { network: skipBackoff() }),
      'max-age': () => qed(log, `${line()} --max-age 60`, { now: () => Date.now() + 3_600_000 }),
    };
    for (const flag of ['policy', ...TRUST_FLAGS.filter((one) => flags.includes(one))])
      expect([flag, await failures[flag]!()]).not.toMatchObject([flag, { exitCode: 0 }]);
    // The failed run with a policy may have made a change that cannot be repeated.
    if (name !== 'key revoke')
      expect(await qed(log, `${withoutKey()} --vkey $VKEY`)).toMatchObject({ exitCode: 0 });
  }),
);
