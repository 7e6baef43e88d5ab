// Tests witness policies on a growing log: accepted snapshots, timeouts and cosigned forks.
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { keyOfSeed, NATIVE, signedLog, witness } from '../../testutils/fixtures/signed-log.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../core/protocol/proofs/proof.ts';
import { addSignatures } from '../core/crypto/note.ts';
import { thresholdPolicy } from '../core/crypto/policy.ts';
import { createLogSigner } from '../core/crypto/signer.ts';
import { createClient } from './client.ts';
import { QedError } from '../core/base/errors.ts';
import { trustKey } from '../core/verify/trust.ts';
import { createQuorumTracker, PUBLISHED_MAX, type QuorumSource } from '../core/verify/live/witness-quorum.ts';

const log = logOf(10);
const one = witness(51);
const two = witness(52);
const three = witness(53);
const policy = thresholdPolicy(
  [one, two, three].map(({ verifier }) => verifier),
  2,
);
const trust = trustKey(log.trust.log, policy);

type Cosigner = typeof one;
type By = readonly (readonly [Cosigner, number])[];

/** The snapshot of a version with these cosignatures. */
function signed(version: number, by: By = [], of = log): SignedSnapshot {
  const snapshot = parseSignedSnapshot(of.signedSnapshot(version));
  const head = { origin: trust.log.name, size: version + 1, root: snapshot.snapshot.historyDigest };
  const lines = by.map(([cosigner, time]) => cosigner.cosign(head, time)).join('');
  return lines === '' ? snapshot : { ...snapshot, checkpoint: addSignatures(snapshot.checkpoint, lines) };
}

const both = (time: number): By => [
  [one, time],
  [two, time],
];

interface World {
  /** The published snapshots, re-read on each request. */
  published: { version: number; by: By; of?: typeof log }[];
  requested: number;
  slept: number;
  /** Request latency. */
  requestMs: number;
  onSleep: () => void;
}

function open() {
  const at: World = { published: [], requested: 0, slept: 0, requestMs: 0, onSleep: () => undefined };
  const approving = createQuorumTracker({
    trust,
    primitives: NATIVE,
    now: () => at.slept + at.requested * at.requestMs,
    sleep(milliseconds) {
      at.slept += milliseconds;
      expect(at.slept).toBeLessThan(10 * queries.waitMs);
      at.onSleep();
      return Promise.resolve();
    },
  });
  const queries: QuorumSource = {
    published(from) {
      at.requested += 1;
      const list = at.published.filter(({ version }) => version >= from).slice(0, PUBLISHED_MAX);
      return Promise.resolve(
        list.map(({ version, by, of }) => ({
          ...(of ?? log).signedSnapshot(version),
          checkpoint: signed(version, by, of).checkpoint,
        })),
      );
    },
    // The head rejects snapshots from a fork.
    accept({ snapshot }) {
      const own = log.snapshots[snapshot.version]!;
      if (Buffer.compare(own.historyDigest, snapshot.historyDigest) === 0) return Promise.resolve();
      return Promise.reject(new QedError('consistency-mismatch', 'another history'));
    },
    waitMs: 500,
  };
  return {
    at,
    approve: async (one: SignedSnapshot) => {
      const quorum = await approving.waitForQuorum(one, queries);
      return { version: quorum?.cosigned.snapshot.version, time: quorum?.time };
    },
  };
}

it('accepts a cosigned snapshot, with the time of the last required cosignature', async () => {
  const { at, approve } = open();
  expect(
    await approve(
      signed(3, [
        [one, 100],
        [two, 300],
        [three, 200],
      ]),
    ),
  ).toEqual({ version: 3, time: 200 });
  expect(at.requested).toBe(0);
});

it('waits for a cosigned extension of the snapshot', async () => {
  const { at, approve } = open();
  at.onSleep = () => {
    if (at.slept === 150) at.published = [{ version: 6, by: both(70) }];
  };
  expect(await approve(signed(4))).toEqual({ version: 6, time: undefined });
  expect(at.slept).toBe(150);
  const before = at.requested;
  expect(await approve(signed(2))).toEqual({ version: 6, time: undefined });
  expect(await approve(signed(5, [[one, 99]]))).toEqual({ version: 6, time: undefined });
  expect(at.requested).toBe(before);
  at.published = [{ version: 8, by: both(90) }];
  expect(await approve(signed(7))).toEqual({ version: 8, time: 70 });
});

it('skips published snapshots without a quorum', async () => {
  const { at, approve } = open();
  at.published = [
    { version: 4, by: [[one, 1]] },
    { version: 5, by: [] },
    { version: 6, by: both(2) },
  ];
  expect(await approve(signed(4))).toEqual({ version: 6, time: undefined });
});

it('reads past a full page of snapshots without a quorum', async () => {
  const { at, approve } = open();
  at.published = log.snapshots.map(({ version }) => ({ version, by: version === 9 ? both(2) : [] }));
  expect(await approve(signed(0))).toEqual({ version: 9, time: undefined });
});

it('times out without a quorum', async () => {
  const { at, approve } = open();
  at.published = [{ version: 4, by: [[one, 1]] }];
  expect(await codeOfPromise(approve(signed(4)))).toBe('cosignatures-missing');
  expect(at.slept).toBeLessThanOrEqual(500);
  expect(at.requested).toBeLessThan(15);
  at.requestMs = 100;
  at.requested = at.slept = 0;
  expect(await codeOfPromise(approve(signed(4)))).toBe('cosignatures-missing');
  expect(at.requested).toBeLessThan(5);
});

it('rejects a quorum for a fork or an older snapshot', async () => {
  const fork = signedLog(Array.from({ length: 10 }, (_, at) => [new Uint8Array(32).fill(at)]));
  const { at, approve } = open();
  at.published = [{ version: 6, by: both(1), of: fork }];
  expect(await codeOfPromise(approve(signed(4)))).toBe('consistency-mismatch');
  at.published = [{ version: 3, by: both(1) }];
  expect(await codeOfPromise(approve(signed(4)))).toBe('cosignatures-missing');
});

it('rejects an invalid cosignature in any position', async () => {
  const { at, approve } = open();
  const wrong = one.cosign({ origin: trust.log.name, size: 5, root: new Uint8Array(32) }, 1);
  const bad = signed(4);
  expect(await codeOfPromise(approve({ ...bad, checkpoint: bad.checkpoint + wrong }))).toBe(
    'signature-invalid',
  );
  expect(at.requested).toBe(0);
});

it.each(['', 'quorum none\n', null])('rejects the unparsed policy %j', (policy) => {
  const trust = { log: createLogSigner('example.org/log', keyOfSeed(1)).verifier, policy: policy as never };
  expect(() => createClient({ endpoints: ['http://127.0.0.1:1'], trust })).toThrow('parsePolicy');
});
