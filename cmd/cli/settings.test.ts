import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startOptions } from '../start/flags.ts';
import { apiOptions, mgmtOptions } from './admin.ts';
import { createParser } from './parser.ts';
import { withSettings } from './settings.ts';

const TABLE = {
  'dry-run': { type: 'boolean', alias: 'n', default: false },
  verify: { type: 'boolean', default: true },
  'max-age': { type: 'number', alias: 'm' },
  reason: { type: 'string', alias: 'r' },
  label: { type: 'string', array: true, nargs: 1 },
  event: { type: 'string' },
  'store-payloads': { type: 'boolean', describe: 'Store payloads' },
  'state-dir': { type: 'string' },
} as const;

async function parse(args: readonly string[], env: Record<string, string> = {}, config?: object) {
  const directory = mkdtempSync(join(tmpdir(), 'qed-settings-'));
  const path = join(directory, 'qed.json');
  writeFileSync(path, JSON.stringify(config ?? {}));
  Object.assign(process.env, env);
  let parsed: unknown;
  try {
    await createParser(['run', '--config', path, ...args])
      .command(
        'run',
        '',
        (argv) => withSettings(argv, TABLE),
        (flags) => void (parsed = flags),
      )
      .parseAsync();
    return parsed;
  } finally {
    for (const name of Object.keys(env)) Reflect.deleteProperty(process.env, name);
    rmSync(directory, { recursive: true });
  }
}

describe('settings', () => {
  it.each([
    [['--dry-run=1'], {}, {}],
    [['--dryRun=yes'], {}, {}],
    [['-n=1'], {}, {}],
    [['--verify='], {}, {}],
    [[], { QED_DRY_RUN: '1' }, {}],
    [[], { QED_VERIFY: 'True' }, {}],
    [[], { QED_VERIFY: '' }, {}],
    [[], {}, { 'dry-run': 'yes' }],
    [[], {}, { dryRun: '1' }],
    [[], {}, { verify: null }],
  ])('rejects a boolean that is neither true nor false: %j %j %j', async (args, env, config) => {
    await expect(parse(args, env, config)).rejects.toMatchObject({
      code: 'option-malformed',
      message: expect.stringContaining('expected true or false') as string,
    });
  });

  it.each(['--no-max-age', '--no-reason'])('rejects %s', async (arg) => {
    await expect(parse([arg])).rejects.toThrow('only a switch');
  });

  it.each([
    ['--max-age', '--max-age'],
    ['--max-age', '--maxAge'],
    ['--max-age', '-m'],
    ['--reason', '--reason'],
    ['--reason', '-r'],
  ])('rejects %s followed by %s', async (first, second) => {
    await expect(parse([first, '5', second, '1'])).rejects.toThrow(`${first} is given more than once`);
  });

  it.each([
    [startOptions, 'join-addr etcd-endpoints mirror-url gossip-join-addr cors-origin allowed-host'],
    [mgmtOptions, 'mgmt-endpoint'],
    [apiOptions, 'endpoint'],
  ])('accumulates comma-separated flags (%#)', async (table, names) => {
    for (const name of names.split(' ')) {
      const parser = withSettings(createParser([`--${name}`, 'a,b', `--${name}`, 'c']), table);
      expect(await parser.parseAsync()).toMatchObject({ [name]: ['a,b', 'c'] });
    }
  });

  it('accepts a repeated list', async () => {
    expect(await parse(['--label', 'a', '--label', 'b'])).toMatchObject({ label: ['a', 'b'] });
  });

  it.each([
    [['--reason', ''], {}, {}, '--reason'],
    [['--reason='], {}, {}, '--reason'],
    [[], {}, { label: [] }, 'qed.json: label'],
    [['--label', 'a', '--label', ' ,'], {}, {}, '--label'],
    [[], { QED_REASON: '' }, {}, 'QED_REASON'],
    [[], {}, { reason: '' }, '--reason'],
    [[], {}, { reason: null }, '--reason'],
    [[], {}, { label: ['a', ''] }, '--label'],
  ])('rejects empty text: %j %j %j', async (args, env, config, source) => {
    await expect(parse(args, env, config)).rejects.toThrow(`${source} is empty`);
  });

  it.each([
    [['--event="a"'], '"a"'],
    [['--event', '-'], '-'],
    [['--event=--help'], '--help'],
    [['--event='], ''],
  ])('takes text literally: %j', async (args, event) => {
    expect(await parse(args)).toMatchObject({ event });
  });

  it.each(['--reason', '--label'])('rejects %s without a value', async (flag) => {
    await expect(parse([flag, '--verify'])).rejects.toThrow(`${flag} needs a value`);
  });

  it('does not ignore the arguments after --', async () => {
    await expect(parse(['--', 'file'])).rejects.toThrow('not supported');
  });

  it('accepts an empty event, and an empty variable that is not used', async () => {
    const env = { QED_REASON: '', QED_OTHER: '' };
    expect(await parse(['--event', '', '-r', 'x'], env)).toMatchObject({ event: '', reason: 'x' });
  });

  it('rejects a negated variable', async () => {
    await expect(parse([], { QED_NO_VERIFY: 'true' })).rejects.toThrow('set verify to true or false');
  });

  it('accepts true and false, and ignores the values of other options', async () => {
    const args = ['--dry-run=true', '--reason=1', '--max-age', '5'];
    expect(await parse(args, { QED_OTHER: '1' }, { verify: false })).toMatchObject({
      dryRun: true,
      verify: false,
      maxAge: 5,
    });
  });

  it.each([
    [['--max-age', ''], {}, {}],
    [['--max-age='], {}, {}],
    [[], { QED_MAX_AGE: ' ' }, {}],
    [[], {}, { 'max-age': '' }],
    [[], {}, { 'max-age': null }],
  ])('rejects an empty number: %j %j %j', async (args, env, config) => {
    await expect(parse(args, env, config)).rejects.toThrow('expected a number');
  });

  it.each([[['--max-age']], [['--max-age', '--verify']]])('rejects a missing number: %j', async (args) => {
    await expect(parse(args)).rejects.toThrow('--max-age needs a value');
  });
});
