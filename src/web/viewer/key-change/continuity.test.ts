import { signedLog, type SignedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { openSession } from '../../../client/client.ts';
import { decodeJson } from '../../../core/crypto/encoding.ts';
import { type LogCaller } from '../../../core/verify/live/caller.ts';
import { continuesVisits } from './continuity.ts';
import { createTemporaryHeadStore } from '../../shared/trust.ts';

/** A log with one event for each letter. All keys have the same name. */
const logOf = (letters: string, seed: number) =>
  signedLog(
    letters.split('').map((one) => [digestOf(one)]),
    { seed },
  );
const newest = (log: SignedLog) => log.signedSnapshot(log.snapshots.length - 1);
const visitTo = (log: SignedLog) => ({ vkey: log.signer.vkey, head: newest(log), seenAt: 1 });
const VISIT = visitTo(logOf('abc', 1));

function sessionOf(
  log: SignedLog,
  { prover = log, trust = log.signer.vkey, headStore = createTemporaryHeadStore() } = {},
) {
  const session = openSession({ endpoints: ['http://localhost'], trust, headStore });
  const callJson: LogCaller['callJson'] = ({ body }) => {
    if (!body) return Promise.resolve(newest(log));
    const { start, end } = decodeJson(body) as { start: number; end: number };
    return Promise.resolve(prover.incremental(start, end));
  };
  return { ...session, caller: { ...session.caller, callJson } };
}

it.each([
  ['abc', true],
  ['abcde', true],
  ['ab', false],
  ['abx', false],
  ['acdef', false],
])('decides whether %s under a new key continues abc', async (letters, expected) => {
  expect(await continuesVisits(sessionOf(logOf(letters, 2)), [VISIT])).toBe(expected);
});

it('rejects the proof of the true history beside a rewritten one', async () => {
  const session = sessionOf(logOf('axcde', 2), { prover: logOf('abcde', 2) });
  expect(await continuesVisits(session, [VISIT])).toBe(false);
});

it('requires the history of every earlier key', async () => {
  const visits = [VISIT, visitTo(logOf('abcd', 2))];
  for (const order of [visits, visits.toReversed()]) {
    expect(await continuesVisits(sessionOf(logOf('abcde', 3)), order)).toBe(true);
    expect(await continuesVisits(sessionOf(logOf('abcxe', 3)), order)).toBe(false);
  }
});

it('rejects a head that its key has not signed', async () => {
  const log = logOf('abcd', 2);
  const trust = logOf('', 3).signer.vkey;
  await expect(continuesVisits(sessionOf(log, { trust }), [VISIT])).rejects.toThrow(/sign/);
  await expect(continuesVisits(sessionOf(log), [{ ...VISIT, vkey: trust }])).rejects.toThrow(/sign/);
});

it('rejects a true history if the page was shown another', async () => {
  const headStore = createTemporaryHeadStore();
  await headStore.save(newest(logOf('axcd', 2)));
  await expect(continuesVisits(sessionOf(logOf('abcd', 2), { headStore }), [VISIT])).rejects.toMatchObject({
    code: 'consistency-mismatch',
  });
});
