// Builds each kind of evidence as an agent would. It must be conclusive against dishonest logs and
// never against an honest one. Mutating a document must not prove a different claim.
import { forgeries, ForgedHyperTree } from '../../../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { forgedLog, withTime } from '../../../../testutils/adversarial/forgeries/forged-log.ts';
import { sampledMutations } from '../../../../testutils/adversarial/forgeries/json-mutations.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import {
  deniedBelowLeaf,
  leafAsEvent,
  nodeAsEvent,
} from '../../../../testutils/adversarial/forgeries/path-below-leaf.ts';
import { codeOf, outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import {
  digestBatches,
  NATIVE,
  signedLog,
  witness,
  type SignedLog,
} from '../../../../testutils/fixtures/signed-log.ts';
import { claimFalseBatch } from '../../../../testutils/adversarial/forgeries/false-batch-claim.ts';
import { encodeBase64, encodeHex } from '../../crypto/encoding.ts';
import { addSignatures } from '../../crypto/note.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { consistencyProof, entryAt, inclusionProof, rootAt } from '../../trees/history/reader.ts';
import { falseTime, inconsistent, refusedProof, splitView, type Evidence } from './evidence.ts';
import { verifyEvidence, type CheckedEvidence } from './verify.ts';
import { parseMembership, parseSignedSnapshot, type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { formatTree } from '../../protocol/proofs/multiproof.ts';
import { keyBit } from '../../trees/hyper/verify.ts';
import { type PrunedTree } from '../../trees/hyper/multiproof.ts';
import { forkEvidence } from '../relate.ts';
import { fetchPrefix } from '../prefix-proof.ts';
import { pairOf } from '../tracker.ts';
import { headOf } from '../snapshot-head.ts';

const names = (text: string): Uint8Array[] => text.split(' ').map(digestOf);
const honest = signedLog([names('a b'), names('c'), names('d a e'), names('f')]);
/** A log with the same key but another history from version 1 on. */
const rewritten = signedLog([names('a x'), names('c'), names('d a e'), names('f')]);

const { trust } = honest;
const { log } = trust;

const check = (evidence: unknown) => verifyEvidence(evidence, trust, NATIVE);
const verdict = (evidence: unknown) => codeOf(() => check(evidence));
const outcome = (evidence: unknown) => outcomeOf(() => check(evidence));
const json = (value: unknown): unknown => JSON.parse(JSON.stringify(value));
const signed = (of: SignedLog, version: number): SignedSnapshot =>
  parseSignedSnapshot(of.signedSnapshot(version));
const note = (of: SignedLog, version: number): string => of.signedSnapshot(version).checkpoint;

describe('two checkpoints of one size', () => {
  it('are conclusive when their roots differ', () => {
    const evidence = splitView(log, note(honest, 5), note(rewritten, 5));
    expect(check(evidence)).toMatchObject({ kind: 'split-view', conclusive: true });
    expect(check(evidence).statement).toContain('two histories of 6 events');
  });

  it.each([
    ['the same one twice', splitView(log, note(honest, 5), note(honest, 5)), 'evidence-void'],
    ['the same one, cosigned', splitView(log, note(honest, 5), cosigned(note(honest, 5))), 'evidence-void'],
    ['two sizes', splitView(log, note(honest, 2), note(rewritten, 5)), 'evidence-void'],
    [
      'another log',
      splitView(log, note(honest, 5), note(signedLog([names('a')], { seed: 2 }), 0)),
      'note-unsigned',
    ],
    [
      'an unsigned note',
      splitView(log, note(honest, 5), note(honest, 5).replace('6', '7')),
      'signature-invalid',
    ],
  ])('do not: %s', (_name, evidence, code) => {
    expect(verdict(evidence)).toBe(code);
  });
});

function cosigned(plain: string): string {
  return addSignatures(
    plain,
    witness(3).cosign({ origin: log.name, size: 6, root: honest.snapshots[2]!.historyDigest }, 1),
  );
}

describe('two checkpoints of different sizes', () => {
  const sizes = [
    [2, 5],
    [1, 5],
    [1, 2],
    [2, 6],
  ] as const;

  it.each(sizes)(
    'are conclusive when the later one has a different prefix: versions %i and %i',
    (start, end) => {
      const { view } = rewritten.balloon;
      const startRoot = rootAt(view, start + 1);
      const hashes = consistencyProof(view, start + 1, end + 1);
      const evidence = inconsistent(log, note(honest, start), note(rewritten, end), { startRoot, hashes });
      expect(check(evidence)).toMatchObject({ kind: 'inconsistent', conclusive: true });
    },
  );

  /** The evidence that a client has after this response to each request for a proof. */
  async function evidenceAfter(pair: readonly [SignedSnapshot, SignedSnapshot], response: unknown) {
    const { older, newer } = pairOf(headOf(log, pair[0]), headOf(log, pair[1]));
    const source = { incremental: () => Promise.resolve(response) };
    return forkEvidence(log, older, newer, await fetchPrefix(nativeHash, older, newer, source));
  }

  it('are conclusive with a consistency proof from the log itself', async () => {
    const pair = [signed(rewritten, 5), signed(honest, 2)] as const;
    const evidence = await evidenceAfter(pair, rewritten.incremental(2, 5));
    expect(check(evidence)).toMatchObject({ kind: 'inconsistent', conclusive: true });
  });

  it('are inconclusive with an invalid or missing proof', async () => {
    const pair = [signed(honest, 2), signed(rewritten, 5)] as const;
    for (const response of [honest.incremental(2, 5), { start: 2 }, null, 'x']) {
      expect(check(await evidenceAfter(pair, response))).toMatchObject({ conclusive: false });
    }
    // If the older size is a power of two, the proof does not contain the older root.
    const perfect = [signed(honest, 1), signed(rewritten, 5)] as const;
    expect(check(await evidenceAfter(perfect, rewritten.incremental(1, 5))).conclusive).toBe(false);
  });

  it('are conclusive without a proof when the older size is a power of two', async () => {
    const random = seededRandom(12);
    const events = (count: number) => Array.from({ length: count }, () => random.bytes(32));
    for (const size of [1, 2, 8]) {
      const first = events(size);
      const other = events(size);
      for (const more of new Set([1, size - 1 || 1, size])) {
        const last = size + more - 1;
        const [fork, grown] = [other, first].map((start) => signedLog([start, events(more)]));
        const head = signed(signedLog([first]), size - 1);
        const evidence = await evidenceAfter([head, signed(fork!, last)], null);
        expect(check(evidence)).toMatchObject({ kind: 'inconsistent', conclusive: true });
        // An honest log whose response was lost or corrupted in transit.
        const honest = await evidenceAfter([signed(grown!, last), head], null);
        expect(honest).toMatchObject({ kind: 'inconsistent', startRoot: null });
      }
    }
  });

  it('are a split view when their sizes are equal after all', async () => {
    const pair = [signed(honest, 5), signed(rewritten, 5)] as const;
    expect(check(await evidenceAfter(pair, null)).kind).toBe('split-view');
  });

  it('never incriminate an honest log', () => {
    const { view } = honest.balloon;
    for (const [start, end] of sizes) {
      const hashes = consistencyProof(view, start + 1, end + 1);
      const older = note(honest, start);
      const newer = note(honest, end);
      const startRoot = rootAt(view, start + 1);
      expect(verdict(inconsistent(log, older, newer, { startRoot, hashes }))).toBe('evidence-void');
      expect(verdict(inconsistent(log, older, newer, { startRoot: null, hashes }))).toBe('evidence-void');
      const other = { startRoot: rootAt(rewritten.balloon.view, start + 1), hashes };
      expect(verdict(inconsistent(log, older, newer, other))).toBe('evidence-void');
      const foreign = note(rewritten, end);
      expect(verdict(inconsistent(log, older, foreign, other))).toBe('consistency-mismatch');
      expect(verdict(inconsistent(log, newer, older, { startRoot, hashes }))).toBe('evidence-void');
    }
  });
});

describe('a hyper tree that is not derived from the log', () => {
  const batches = [names('a b'), names('c d'), names('e a f'), names('g')];
  const dishonest = (forgery: keyof typeof forgeries, from: number): SignedLog =>
    signedLog(batches, { tree: new ForgedHyperTree(forgeries[forgery](from)) });

  /**
   * The evidence that an agent makes after replaying the log up to a batch. It uses the checkpoint
   * at the end of the batch, or a later one together with the next entry.
   */
  function batchAgainst(of: SignedLog, at: number, signedAt = at): Evidence {
    const before = of.snapshots[at - 1];
    const batch = of.snapshots[at]!;
    const signed = of.snapshots[signedAt]!;
    const end = batch.version + (signedAt === at ? 1 : 2);
    return claimFalseBatch(of, (before?.version ?? -1) + 1, end, signed.version);
  }

  const places = [
    [0, 0],
    [1, 2],
    [2, 4],
    [3, 7],
  ] as const;

  it.each(
    Object.keys(forgeries).flatMap((forgery) => places.map(([at, from]) => [forgery, at, from] as const)),
  )('is proven by its batch: %s from batch %i on', (forgery, at, from) => {
    const of = dishonest(forgery as keyof typeof forgeries, from);
    // Any later signature of the log is enough. It does not have to be for the size at which the
    // batch ended.
    for (let signedAt = at; signedAt < batches.length; signedAt++) {
      const found = check(json(batchAgainst(of, at, signedAt)));
      expect(found).toMatchObject({ kind: 'false-batch', conclusive: true });
      expect(found.statement).toContain(`versions ${from} to ${of.snapshots[at]!.version} lead`);
    }
  });

  it('yields no evidence when each batch reproduces its digest, in logs of many shapes', () => {
    const random = seededRandom(7);
    for (let round = 0; round < 3; round++) {
      const shape = Array.from({ length: 1 + random.below(8) }, () => 1 + random.below(12));
      const of = signedLog(digestBatches(random, shape));
      for (const at of shape.keys()) {
        expect(verdict(batchAgainst(of, at))).toBe('evidence-void');
        expect(verdict(batchAgainst(of, at, at + random.below(shape.length - at)))).toBe('evidence-void');
      }
    }
  });

  it('yields no evidence for events that repeat within a batch or an earlier one', () => {
    const of = signedLog([names('a b a'), names('c b d c'), names('a')]);
    for (const at of [0, 1, 2])
      expect(() => check(batchAgainst(of, at))).toThrow('reproduce the hyper digest');
  });

  it('cannot be claimed by choosing false batch boundaries', () => {
    const random = seededRandom(9);
    let tried = 0;
    for (let round = 0; round < 3; round++) {
      // Batches with only known events and the same time, which differ only in their index digest.
      const known = names('a b c');
      const given = Array.from({ length: 4 }, () =>
        Array.from({ length: 1 + random.below(3) }, () =>
          random.chance(0.7) ? random.pick(known) : random.bytes(32),
        ),
      );
      const of = signedLog(given, { timeOf: (index) => Math.floor(index / 3) });
      const size = of.balloon.size;
      for (let from = 0; from < size; from++) {
        for (let end = from + 1; end <= size; end++) {
          for (const { version } of of.snapshots.filter((one) => one.version >= end - 1)) {
            expect(verdict(claimFalseBatch(of, from, end, version))).toBe('evidence-void');
            tried += 1;
          }
        }
      }
    }
    expect(tried).toBeGreaterThan(100);
  });

  it('is proven in dishonest logs of many shapes', () => {
    const random = seededRandom(8);
    for (let round = 0; round < 3; round++) {
      const given = digestBatches(random, [3 + random.below(40), 1 + random.below(9), 2 + random.below(5)]);
      const tree = new ForgedHyperTree(forgeries.extra(given[0]!.length + given[1]!.length));
      expect(check(batchAgainst(signedLog(given, { tree }), 2)).conclusive).toBe(true);
    }
  });

  it('cannot be claimed against an honest log from a partial batch', () => {
    const evidence = json(batchAgainst(signedLog(batches), 2)) as { entries: string };
    const bytes = Buffer.from(evidence.entries, 'base64');
    const first = {
      entries: bytes.subarray(0, 2 * ENTRY_BYTES).toString('base64'),
    };
    const rest = { entries: bytes.subarray(ENTRY_BYTES).toString('base64') };
    expect(verdict({ ...evidence, ...first })).toBe('history-mismatch');
    expect(verdict({ ...evidence, ...rest })).toBe('history-mismatch');
  });

  it('cannot be claimed by replaying a batch on an older tree', () => {
    const of = signedLog([names('a'), names('b'), names('c')]);
    const { view } = of.balloon;
    const history = inclusionProof(view, 0, 2).map(encodeHex);
    const older = {
      before: { version: 0, entry: encodeBase64(entryAt(view, 0)), history },
      tree: formatTree([{ key: digestOf('a'), version: 0 }]),
    };
    for (const start of [older, { before: null, tree: formatTree(['empty']) }])
      expect(outcome({ ...batchAgainst(of, 2), ...start })).toBe(
        'history-mismatch: the entry before the batch is not proven',
      );
  });

  it.each([
    [3, 5, 'the entries start inside a batch'],
    [2, 4, 'the entries do not prove the batch boundary'],
    [2, 6, 'more than one entry follows the batch'],
  ])('is not proven by the entries from %i to before %i: %s', (from, end, reason) => {
    const of = dishonest('ghost', 2);
    expect(outcome(claimFalseBatch(of, 2, 5, 7))).toBe('accepted');
    expect(outcome(claimFalseBatch(of, from, end, 7))).toBe(
      `evidence-void: the evidence proves no misbehaviour: ${reason}`,
    );
  });
});

describe('times', () => {
  const batches = [names('a b'), names('c'), names('d'), names('e f')];
  const log6 = signedLog(batches);
  /** Entries of a log with their proofs under its newest signed state. */
  const timesOf = (of: SignedLog, ...versions: number[]): Evidence => {
    const { view, size } = of.balloon;
    const entries = versions.map((version) => ({
      version,
      entry: entryAt(view, version),
      history: inclusionProof(view, version, size),
    }));
    return falseTime(log, note(of, size - 1), entries);
  };
  const versions = Array.from({ length: log6.balloon.size }, (_, version) => version);

  it('that decrease are conclusive', () => {
    const of = forgedLog(log6, (entry, version) => (version === 3 ? withTime(entry, 1) : entry));
    expect(check(json(timesOf(of, 2, 3)))).toMatchObject({ kind: 'false-time', conclusive: true });
    expect(check(timesOf(of, 0, 3)).conclusive).toBe(true);
    expect(verdict(timesOf(of, 3, 4))).toBe('evidence-void');
    expect(verdict(timesOf(of, 3, 2))).toBe('evidence-void');
  });

  it.each([[0x20], [0xff]])('that are out of range are conclusive: first byte %i', (first) => {
    const of = forgedLog(log6, (entry, version) =>
      version === 3 ? withTime(entry, Uint8Array.of(0, first, 0, 0, 0, 0, 0, 0)) : entry,
    );
    for (const shown of [[3], [2, 3], [3, 4]])
      expect(check(timesOf(of, ...shown))).toMatchObject({ kind: 'false-time', conclusive: true });
  });

  it('yield no evidence for an honest log or for entries outside it', () => {
    for (const one of versions) {
      expect(verdict(timesOf(log6, one))).toBe('evidence-void');
      for (const other of versions) expect(verdict(timesOf(log6, one, other))).toBe('evidence-void');
    }
    const { entries } = json(timesOf(log6, 2, 3)) as { entries: { version: number }[] };
    const [earlier, later] = entries as [{ version: number }, { version: number }];
    for (const altered of [
      [later, { ...earlier, version: 4 }],
      [{ ...later, version: 1 }, earlier],
    ])
      expect(verdict({ ...timesOf(log6, 2, 3), entries: altered })).toBe('history-mismatch');
    expect(verdict({ ...timesOf(log6, 2, 3), entries: [] })).toBe('evidence-void');
  });
});

describe('an event that encodes a hyper tree node', () => {
  const events = [
    leafAsEvent(8),
    ...Array.from({ length: 12 }, (_, seed) => nodeAsEvent(digestOf(`${seed}`))),
  ];
  const batches = [names('a b c'), events.map(nativeHash.digest)];
  const before = signedLog(batches);
  const { size } = before.balloon;

  it('cannot incriminate an honest log with a path below its leaf', () => {
    let denied = 0;
    for (const event of events) {
      const digest = nativeHash.digest(event);
      const proof = deniedBelowLeaf(event, parseMembership(before.membership(digest)).proof);
      if (proof === undefined) continue;
      denied += 1;
      // If the event counted as absent, logging it again would have to change the hyper digest.
      const claim = claimFalseBatch(signedLog([...batches, [digest]]), size, size + 1, size);
      const { path, leaf } = proof.hyper;
      let tree: PrunedTree = [leaf ? { key: leaf.eventDigest, version: leaf.version } : 'empty'];
      for (const [at, hash] of path.entries()) {
        const sibling = hash ?? 'empty';
        tree = keyBit(digest, path.length - 1 - at) ? ['node', sibling, ...tree] : ['node', ...tree, sibling];
      }
      expect(verdict({ ...claim, tree: formatTree(tree) })).toBe('hyper-mismatch');
    }
    expect(denied).toBeGreaterThan(1);
  });
});

describe('a rejected response', () => {
  const response = { ...honest.membership(digestOf('b')), version: 0 };

  it('is inconclusive', () => {
    const evidence = refusedProof(log, digestOf('b'), response, 'hyper-mismatch');
    expect(check(evidence)).toMatchObject({ kind: 'refused-proof', conclusive: false });
  });

  it('is void if it is valid or is rejected with another code', () => {
    expect(verdict(refusedProof(log, digestOf('b'), response, 'history-mismatch'))).toBe('evidence-void');
    const good = honest.membership(digestOf('b'));
    expect(verdict(refusedProof(log, digestOf('b'), good, 'hyper-mismatch'))).toBe('evidence-void');
  });
});

describe('mutated evidence', () => {
  const tree = new ForgedHyperTree(forgeries.ghost(2));
  const batches = [names('a b'), names('c')];
  const of = signedLog(batches, { tree });
  const documents: Record<string, Evidence> = {
    'split-view': splitView(log, note(honest, 5), note(rewritten, 5)),
    inconsistent: inconsistent(log, note(honest, 2), note(rewritten, 5), {
      startRoot: rootAt(rewritten.balloon.view, 3),
      hashes: consistencyProof(rewritten.balloon.view, 3, 6),
    }),
    'false-batch': claimFalseBatch(of, 2, 3, 2),
  };

  it.each(Object.keys(documents))('is rejected or proves the same claim: %s', (name) => {
    const evidence = json(documents[name]);
    const digestsOf = ({ statement }: CheckedEvidence) => statement.match(/[0-9a-f]{64}/g)?.toSorted();
    const shown = digestsOf(check(evidence));
    let rejected = 0;
    for (const { path: jsonPath, json: altered } of sampledMutations(evidence)) {
      if (verdict(altered) !== 'accepted') rejected += 1;
      // Some changes are harmless: the vkey is informational, a note may have signatures from
      // unknown keys, and two notes may be swapped.
      else if (check(altered).conclusive)
        expect([jsonPath, digestsOf(check(altered))]).toEqual([jsonPath, shown]);
    }
    expect(rejected).toBeGreaterThan(30);
  });

  it('is rejected if malformed', () => {
    const evidence = documents['split-view']!;
    const wrong = [
      null,
      [],
      'x',
      {},
      { ...evidence, format: 'qed-proof/v1' },
      { ...evidence, kind: 'toString' },
      { ...evidence, kind: 'fork' },
      { ...evidence, more: 1 },
      { ...evidence, vkey: null },
      { ...evidence, notes: [note(honest, 5)] },
    ];
    for (const one of wrong) expect(verdict(one)).toBe('proof-malformed');
  });

  it.each([0, ENTRY_BYTES - 1, ENTRY_BYTES + 1])('is rejected with %i bytes of entries', (length) => {
    const entries = encodeBase64(new Uint8Array(length));
    expect(outcome({ ...documents['false-batch'], entries })).toMatch(
      /^proof-malformed: .* 1 to 10001 entries/,
    );
  });

  it('is rejected if its kind is inherited from Object', () => {
    const { format, vkey } = documents['split-view']!;
    expect(outcome({ format, vkey, kind: 'toString' })).toMatch(/^proof-malformed: .* kind is none of/);
  });

  it('gives the same result with the portable primitives', () => {
    for (const evidence of Object.values(documents))
      expect(verifyEvidence(json(evidence), trust)).toEqual(check(evidence));
  });
});
