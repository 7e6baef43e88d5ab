import { signedTreeOf } from '../../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog, type SignedLog } from '../../../testutils/fixtures/signed-log.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { parseSignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import { trustKey, type TrustRoot } from '../../core/verify/trust.ts';
import { compareWithStored } from './stored-head.ts';

const NEXT_KEY = { origin: 'example.org/next', seed: 2 };
const logOf = (events: readonly string[], key = {}) =>
  signedLog(
    events.map((event) => payloadRequest([event])),
    key,
  );
const known = logOf(['a', 'b']);

async function compare(log: SignedLog, trust: TrustRoot) {
  const { target } = await signedTreeOf(known);
  const stored = { ...target, signed: parseSignedSnapshot(known.signedSnapshot(1)), earlier: [] };
  return compareWithStored(trust, stored, await signedTreeOf(log), hash);
}

it.each([
  [false, { relation: 'conflicting', error: { code: 'consistency-mismatch' } }],
  [
    true,
    {
      relation: 'unknown',
      cause: 'trust',
      caveats: [{ code: 'stored-head', cause: 'revoked' }],
    },
  ],
])(
  'holds a head beyond the cut against the log, unless its key is revoked: %s',
  async (isRevoked, expected) => {
    const next = logOf(['x', 'y'], NEXT_KEY);
    const past = [{ verifier: known.trust.log, size: 1, root: next.snapshots[0]!.historyDigest, isRevoked }];
    expect(await compare(next, { ...trustKey(next.trust.log), past })).toMatchObject(expected);
  },
);

it('asks for a new trust file if the standby key has signed another history', async () => {
  const continued = logOf(['a', 'b', 'c'], NEXT_KEY);
  const trust = { ...trustKey(known.trust.log), next: continued.trust.log };
  expect(await compare(continued, trust)).toEqual({ relation: 'consistent', matched: 2 });
  expect(await compare(logOf(['a', 'x'], NEXT_KEY), trust)).toMatchObject({
    relation: 'conflicting',
    error: {
      code: 'trust-outdated',
      message: 'the first 2 entries differ from those of the stored head of example.org/log',
    },
  });
});

it.each([
  ['split-view', ['a', 'x']],
  ['inconsistent', ['a', 'x', 'c']],
])('proves a fork under one key with evidence of the kind %s', async (kind, events) => {
  expect(await compare(logOf(events), trustKey(known.trust.log))).toMatchObject({ evidence: { kind } });
});
