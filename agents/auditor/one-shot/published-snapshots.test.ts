// A snapshot store that hides part of its list must not count as a comparison.
import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { signedTreeOf } from '../../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { NATIVE, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { rootAt } from '../../../src/core/trees/history/reader.ts';
import { verifyEvidence } from '../../../src/core/verify/evidence/verify.ts';
import { comparePublished } from './published-snapshots.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';

const log = signedLog([payloadRequest(['a']), payloadRequest(['b'])]);
const [first, second] = [0, 1].map(log.signedSnapshot);

/** Each route reads its own member of the one response. */
async function compareWith(lists: object) {
  const bytes = encodeUtf8(JSON.stringify({ snapshots: [first, second], conflicts: [], gaps: [], ...lists }));
  const files = filesOfLog(log);
  const store = { ...files, name: 'store', get: () => Promise.resolve({ bytes }) };
  return comparePublished(
    { files: store, isCompared: true, publishes: true },
    { ...(await signedTreeOf(log)), hash, trust: trustKey(log.trust.log), files },
    { rootAt: (size) => rootAt(log.balloon.view, size), isInsideBatch: () => false },
  );
}

it('verifies the list of an honest store', async () => {
  expect(await compareWith({})).toMatchObject([{ status: 'verified' }]);
});

it.each([
  [
    'the list is longer than requested',
    'server-failed',
    { snapshots: Array.from({ length: 257 }, () => second) },
  ],
  ['version 0 is listed out of order', 'server-failed', { snapshots: [second, first, second] }],
  ['GET /snapshots did not return a list', 'server-failed', { snapshots: '' }],
  ['GET /gaps did not return a list', 'server-failed', { gaps: {} }],
  ['they do not prove a fork', 'store-corrupt', { conflicts: [{ stored: first, refused: first }] }],
  ['the store lacks 1 snapshot', 'not-found', { snapshots: [second], gaps: [0] }],
])('is incomplete with the reason "%s"', async (reason, code, lists) => {
  const checks = await compareWith(lists);
  expect(checks).toMatchObject([{ status: 'incomplete', code }]);
  expect(checks[0]!.message).toContain(reason);
});

it('proves a fork between two snapshots that are ahead of the audited checkpoint', async () => {
  const [one, other] = ['c', 'd'].map((last) =>
    signedLog(['a', 'b', last].map((event) => payloadRequest([event]))).signedSnapshot(2),
  );
  const failureWith = async (...ahead: unknown[]) =>
    (await compareWith({ snapshots: [first, second, ...ahead] })).find(({ status }) => status === 'failed');
  expect(await failureWith(one, one)).toBeUndefined();
  const failure = await failureWith(one, other);
  expect(failure).toMatchObject({
    code: 'consistency-mismatch',
    message: 'store has two histories for version 2. The log has signed both.',
  });
  expect(verifyEvidence(failure?.evidence, log.trust, NATIVE).conclusive).toBe(true);
});
