// No spelling of --no-store-payloads may be ignored: the node would store confidential payloads.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type Command } from '../cli/command.ts';
import { readNodeOptions, startOptions } from './flags.ts';

/** Reads the settings as qed start and qed recover do, before they open the data directory. */
const start: Command<typeof startOptions> = {
  command: 'start',
  describe: '',
  options: startOptions,
  hasVerdict: false,
  async run(flags) {
    await readNodeOptions(flags);
  },
};

function run(flags: readonly string[], variables: Record<string, string>, settings: object) {
  return withTempDir(async (directory) => {
    const config = join(directory, 'qed.json');
    writeFileSync(config, JSON.stringify(settings));
    Object.assign(process.env, variables);
    try {
      return await runCommand(start, ['start', '--config', config, ...flags]);
    } finally {
      for (const name of Object.keys(variables)) Reflect.deleteProperty(process.env, name);
    }
  });
}

it.each([
  [['--no-store-payloads'], {}, {}, /not supported\n/],
  [['--store-payloads=false'], {}, {}, /not supported\n/],
  [[], { QED_STORE_PAYLOADS: 'false' }, {}, /comes from QED_STORE_PAYLOADS\n/],
  [[], {}, { 'store-payloads': false }, /comes from .*qed\.json\n/],
  [[], {}, { storePayloads: false }, /comes from .*qed\.json\n/],
])('refuses %j %j %j, and says how to send only digests', async (flags, variables, settings, source) => {
  const { err, exitCode } = await run(flags, variables, settings);
  expect([exitCode, err]).toEqual([64, expect.stringMatching(source)]);
  expect(err).toMatch(/--no-store-payloads is not supported.*\n.*--no-send-payloads/);
});

it.each([
  [{ QED_STORE_PAYLOADS: '0' }, {}],
  [{ QED_NO_STORE_PAYLOADS: 'true' }, {}],
  [{}, { 'no-store-payloads': true }],
])('refuses %j %j as malformed', async (variables, settings) => {
  expect((await run([], variables, settings)).exitCode).toBe(64);
});

it('accepts true, which describes every node', async () => {
  expect(await run([], { QED_STORE_PAYLOADS: 'true' }, {})).toMatchObject({ exitCode: 0, err: '' });
});
