// Evidence about links and the index must convict a forged log, and never an honest one.
import { claimFalseBatch } from '../../../../testutils/adversarial/forgeries/false-batch-claim.ts';
import { forgedEvents } from '../../../../testutils/adversarial/forgeries/forged-events.ts';
import { forgedLog, withTime } from '../../../../testutils/adversarial/forgeries/forged-log.ts';
import { sampledMutations } from '../../../../testutils/adversarial/forgeries/json-mutations.ts';
import { codeOf, outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { NATIVE, signedLog, type SignedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { encodeBase64 } from '../../crypto/encoding.ts';
import { formatTree } from '../../protocol/proofs/multiproof.ts';
import { entryAt, inclusionProof } from '../../trees/history/reader.ts';
import { indexKey, labelDigest } from '../../protocol/labels.ts';
import { DEFAULT_TENANT_ID } from '../../protocol/tenant.ts';
import { falseCheckpoint, falseLink, type Evidence, type RawEvent } from './evidence.ts';
import { verifyEvidence } from './verify.ts';

const { hash } = NATIVE;
/** Chain `a` has versions 0, 2 and 4. */
const honest = signedLog(
  [['a', 'b'], ['a', 'c', 'a'], ['b']].map((names) =>
    payloadRequest(names, { labels: names.map((name) => [name]) }),
  ),
);
const { log } = honest.trust;
const key = indexKey(hash, {
  kind: 0,
  tenantId: DEFAULT_TENANT_ID,
  labelDigest: labelDigest(hash, 'a', undefined),
});
const versions = [0, 1, 2, 3, 4, 5];
const check = (evidence: unknown) => verifyEvidence(JSON.parse(JSON.stringify(evidence)), { log }, NATIVE);
const verdict = (evidence: unknown) => codeOf(() => check(evidence));
const outcome = (evidence: unknown) => outcomeOf(() => check(evidence));

function eventOf({ balloon: { view }, state }: SignedLog, version: number): RawEvent {
  return {
    version,
    entry: entryAt(view, version),
    header: state.entries.header(version),
    history: inclusionProof(view, version, 6),
  };
}

function linkClaim(of: SignedLog, version: number, other: number | null): Evidence {
  return falseLink(log, {
    key,
    note: of.signedSnapshot(5).checkpoint,
    event: eventOf(of, version),
    other: other === null ? null : eventOf(of, other),
  });
}

it.each([
  [0, 0, 2, 'skips version 2'],
  [2, 0, 2, 'skips version 2'],
  [2, 3, 3, 'not in the chain'],
  [3, 2, 2, 'predecessor has position 1'],
  [2, 4, null, 'not earlier'],
])('proves a false link with position %i after version %i', (position, previous, other, text) => {
  const found = check(linkClaim(forgedEvents(honest, { 4: { link: { position, previous } } }), 4, other));
  expect(found).toMatchObject({ kind: 'false-link', conclusive: true });
  expect(found.statement).toContain(text);
});

it('proves a false index digest, but only from the index before the batch', () => {
  const forged = forgedEvents(honest, { 5: { entry: { indexDigest: hash.digest(key) } } });
  const claim = claimFalseBatch(forged, 5, 6, 5, 'index');
  expect(check(claim)).toMatchObject({ kind: 'false-batch', conclusive: true });
  expect(check(claim).statement).toContain('index digest');
  const index = { headers: [encodeBase64(forged.state.entries.header(5))], tree: formatTree(['empty']) };
  expect(verdict({ ...claim, ...index })).toBe('index-mismatch');
});

it('rejects a signed entry that cannot be decoded', () => {
  const time = new Uint8Array(8).fill(0xff);
  const forged = forgedLog(honest, (entry, version) => (version === 2 ? withTime(entry, time) : entry));
  expect(outcome(linkClaim(forged, 4, 2))).toBe('proof-malformed: an entry has a time of 2^53 or more');
});

it('rejects a signed header that cannot be decoded', () => {
  const header = Uint8Array.of(1, 2, 3);
  const forged = forgedEvents(honest, { 4: { entry: { headerDigest: hash.digest(header) } } });
  const note = forged.signedSnapshot(5).checkpoint;
  const event = { ...eventOf(forged, 4), header };
  expect(outcome(falseLink(log, { key, note, event, other: null }))).toBe(
    'proof-malformed: the proof is malformed: the header of version 4 cannot be decoded',
  );
});

describe('an honest log', () => {
  it('is not convicted by omitting a header from its batch', () => {
    const headers = [encodeBase64(honest.state.entries.header(0))];
    expect(outcome({ ...claimFalseBatch(honest, 0, 2, 1, 'index'), headers })).toBe(
      'proof-malformed: the proof is malformed: headers must have one item for each entry',
    );
  });

  it('is not convicted by any choice of events or batch boundaries', () => {
    for (const other of [null, ...versions]) {
      for (const version of versions)
        expect(verdict(linkClaim(honest, version, other))).toBe('evidence-void');
    }
    for (const from of versions)
      for (const last of versions.slice(from))
        for (const signedAt of [1, 4, 5].filter((end) => end >= last))
          expect(verdict(claimFalseBatch(honest, from, last + 1, signedAt, 'index'))).toBe('evidence-void');
  });

  it('is not convicted by a forged header or an edited document', () => {
    const { state } = forgedEvents(honest, { 4: { link: { position: 0, previous: 0 } } });
    expect(() => check(linkClaim({ ...honest, state }, 4, 2))).toThrow('does not match its entry');
    for (const claim of [linkClaim(honest, 4, 2), claimFalseBatch(honest, 2, 5, 4, 'index')])
      for (const { json } of sampledMutations(claim))
        expect(codeOf(() => verifyEvidence(json, { log }, NATIVE))).not.toBe('accepted');
  });
});

describe('a checkpoint inside a batch', () => {
  const ends = honest.snapshots.map(({ version }) => version);
  const claim = (inner: number, later: number, pair: readonly number[]): Evidence =>
    falseCheckpoint(
      log,
      honest.signedSnapshot(inner).checkpoint,
      honest.signedSnapshot(later).checkpoint,
      pair.map((version) => ({
        version,
        entry: entryAt(honest.balloon.view, version),
        history: inclusionProof(honest.balloon.view, version, later + 1),
      })),
    );

  it('is proven by the entries on both sides', () => {
    for (const inner of [0, 2, 3])
      expect(check(claim(inner, 5, [inner, inner + 1]))).toMatchObject({ conclusive: true });
  });

  it('cannot be claimed with any checkpoints and entries of an honest log', () => {
    for (const inner of ends)
      for (const later of ends)
        for (let one = 0; one <= later; one++)
          for (let other = 0; other <= later; other++)
            expect(verdict(claim(inner, later, [one, other]))).toBe('evidence-void');
  });

  it('cannot be claimed with entries from other positions, or an unsigned checkpoint', () => {
    const { entries, notes, ...rest } = falseCheckpoint(
      log,
      honest.signedSnapshot(1).checkpoint,
      honest.signedSnapshot(5).checkpoint,
      [2, 3].map((version) => eventOf(honest, version)),
    );
    const moved = entries.map((entry) => ({ ...entry, version: entry.version - 1 }));
    expect(verdict({ ...rest, notes, entries: moved })).toBe('history-mismatch');
    const resized = notes.with(0, notes[0].replace('\n2\n', '\n3\n'));
    expect(verdict({ ...rest, notes: resized, entries })).toBe('signature-invalid');
  });
});
