// qed verify OLD NEW, against every strategy of a dishonest operator.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  playDispute,
  REMOVED_ACTION,
  STRATEGIES,
  type Dispute,
  type Strategy,
} from '../../testutils/fixtures/dishonest-operator.ts';
import { labelExport, matchesExport } from '../../testutils/fixtures/reference-export.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { ReferenceLog } from '../../testutils/reference/log.ts';

const played = new Map<Strategy, Dispute>();

async function disputeOf(strategy: Strategy): Promise<Dispute> {
  if (!played.has(strategy)) played.set(strategy, await playDispute(strategy));
  return played.get(strategy)!;
}

/** Runs the command with the dispute's keys. `@old`, `@new` and `@report.html` are files. */
function verify({ older, newer, keys }: Pick<Dispute, 'older' | 'newer' | 'keys'>, line = '@old @new') {
  return withTempDir(async (directory) => {
    const files = { old: older, new: newer, 'report.html': '' };
    for (const [name, text] of [...Object.entries(files), ...Object.entries(keys)])
      writeFileSync(join(directory, name), text);
    const args = [...line.split(' '), ...keys.map((_, at) => `--trust=@${at}`)];
    const { exitCode, out, err } = await runQed([
      'verify',
      ...args.map((arg) => arg.replace('@', `${directory}/`)),
    ]);
    const text = (out + err).replaceAll(`${directory}/`, '').replace(/\s+/g, ' ');
    return { exitCode, out, text, report: readFileSync(join(directory, 'report.html'), 'utf8') };
  });
}

const saying = (exitCode: number, text: string) => ({
  exitCode,
  text: expect.stringContaining(text) as string,
});

/** What differs between the files, for the strategies that leave no proof. */
const UNPROVEN: Partial<Record<Strategy, string>> = {
  'a new key with the same name': 'signed with different keys',
  'a new key with another name': 'signed with different keys',
  'a planned key change of a doctored copy': 'signed with different keys',
  'a recovery from an old backup': 'before and after a recovery',
  'the other events copied into a second tenant': 'different tenants, "acme" and "acme-2"',
};

it.each(STRATEGIES)('names the one removed event after %s', async (strategy) => {
  const dispute = await disputeOf(strategy);
  const difference = UNPROVEN[strategy];
  const result = await verify(dispute);
  expect(result).toMatchObject(difference ? saying(2, difference) : saying(1, 'they prove this to anyone'));
  expect(result.out.split('\n')[0]).toBe(
    difference ? '1 event is not in the newest file' : '1 event was removed',
  );
  expect(result.text).toContain(REMOVED_ACTION);
  expect(result.text).not.toContain('user.log');
  expect(/proof|prove/.test(result.text)).toBe(!difference);

  const reversed = await verify(dispute, '@new @old');
  expect(reversed).toMatchObject(saying(result.exitCode, REMOVED_ACTION));
  expect(reversed.text).toContain('Check the order');

  const unconfirmed = await verify({ ...dispute, keys: [] });
  expect(unconfirmed).toMatchObject(saying(2, REMOVED_ACTION));
  expect(unconfirmed.text).toContain('Its public key is unconfirmed');
  expect(unconfirmed.text).not.toMatch(/proof|prove/);
});

it('prints the result as JSON', async () => {
  const { out, exitCode } = await verify(await disputeOf('a longer rebuilt log'), '@old @new --json');
  expect(exitCode).toBe(1);
  expect(out).not.toContain('is cut');
  expect(JSON.parse(out)).toMatchObject({
    verified: false,
    verdict: { status: 'failed' },
    proof: true,
    unchanged: 2,
    files: [{ events: 5 }, { events: 7 }],
    differences: [
      {
        kind: 'removed',
        count: 1,
        events: [{ payload: expect.stringContaining(REMOVED_ACTION) as string, file: 0, other: 1 }],
      },
      { kind: 'rewritten', count: 2 },
      { kind: 'added', count: 3 },
    ],
  });
});

it('says in JSON that a list is cut, and where the rest is', async () => {
  const log = new ReferenceLog();
  log.append(Array.from({ length: 1_001 }, (_, at) => ({ payload: `${at}` })));
  const files = { older: labelExport(log), newer: matchesExport(log, []), keys: [log.signer.vkey] };
  const { notes } = JSON.parse((await verify(files, '@old @new --json')).out) as { notes: string[] };
  expect(notes).toContain(
    'The list of "not-compared" events is cut at 1,000 of 1,001: --report FILE.html lists them all.',
  );
});

it('writes a report whose command trusts only the given keys', async () => {
  const dispute = await disputeOf('a new key with the same name');
  const { report } = await verify(
    { ...dispute, keys: dispute.keys.slice(0, 1) },
    '@old @new --report @report.html',
  );
  expect(report).toContain(REMOVED_ACTION);
  expect(report.match(/--trust [^ <]+/g)).toEqual([`--trust ${dispute.keys[0]}`]);
});

it('says of a single export that the old key signed it, and that the log has declared a loss', async () => {
  const dispute = await disputeOf('a recovery from an old backup');
  const result = await verify({ ...dispute, keys: dispute.keys.slice(1) }, '@old --report @report.html');
  const message = 'signed these events, but the log has since declared';
  expect(result).toMatchObject(saying(2, message));
  expect(result.report).toContain(message);
  expect(result.report).not.toContain('do not trust');
});

it.each([
  ['@old @old', 0, 'All files show the log at the same moment'],
  ['@old @old --tenant globex', 1, 'for another tenant'],
  ['@new @old', 1, 'give the newest export last'],
  ['@old @0', 2, 'not an export'],
  ['@old @absent', 64, 'absent cannot be read'],
  ['@old /dev/null', 64, 'not a regular file'],
  ['@old @new --event x', 64, '--event applies to one file'],
  ['@old @new --refresh', 64, '--refresh applies to one file'],
  ['@old @new --report @old', 64, 'exists and is not an HTML file'],
  ['@old --trust @0', 64, '--trust is given more than once'],
])('verify %s exits with %d', async (line, exitCode, text) => {
  expect(await verify(await disputeOf('a longer rebuilt log'), line)).toMatchObject(saying(exitCode, text));
});

it('does not choose between two variables with a key', async () => {
  const dispute = await disputeOf('a longer rebuilt log');
  Object.assign(process.env, { QED_TRUST: dispute.keys[0], QED_VKEY: dispute.keys[0] });
  try {
    expect(await verify({ ...dispute, keys: [] })).toMatchObject(saying(64, 'QED_TRUST and QED_VKEY'));
  } finally {
    delete process.env['QED_TRUST'];
    delete process.env['QED_VKEY'];
  }
});
