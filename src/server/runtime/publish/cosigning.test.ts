// In-process cosigning. Connections can be cut, delayed or made to return forged responses.
import { setTimeout as wait } from 'node:timers/promises';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { memoryBalloon } from '../../../../testutils/fakes/memory-balloon.ts';
import { batchOf, keyOfSeed } from '../../../../testutils/fixtures/signed-log.ts';
import { checkSignedSnapshot } from '../../../core/protocol/proofs/verify.ts';
import { signSnapshot } from '../../../core/protocol/proofs/sign-snapshot.ts';
import { type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { openCosignatures } from '../../../core/crypto/checkpoint.ts';
import { nativeVerify, publicKeyOf } from '../../../core/crypto/ed25519-node.ts';
import { decodeUtf8, encodeHex, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { thresholdPolicy } from '../../../core/crypto/policy.ts';
import { createCosigner, createLogSigner } from '../../../core/crypto/signer.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { createCosigning, knownLines, verifierOf, withLines, type Cosigning } from './cosigning.ts';
import { createCollector } from './collector.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { createNotifier } from '../../../core/base/notifier.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';

const origin = 'example.org/log';
const signer = createLogSigner(origin, keyOfSeed(1));
const NOW = 1_700_000_000_500;
const batches = [['a', 'b'], ['c'], ['d', 'e', 'f']].map((names) => names.map(digestOf));

interface TestMember {
  readonly nodeId: string;
  readonly cosigning: Cosigning;
  readonly collect: (signed: SignedSnapshot) => Promise<{ readonly lines: string }>;
  /** How often an absent peer has returned. */
  readonly returns: () => number;
  readonly grow: () => void;
  readonly signed: (version: number) => SignedSnapshot;
  readonly disagreements: (string | undefined)[];
}

let stop: AbortController;
let isLeader: boolean;
beforeEach(() => {
  stop = new AbortController();
  isLeader = true;
});
afterEach(() => stop.abort());

type Way = (peer: TestMember, path: string) => Promise<Uint8Array>;

/** Creates `count` nodes of one log. Node i has its own key and the content in `logs`. */
function cluster(
  count: number,
  way: Way = straight,
  logs: readonly (readonly Uint8Array[])[][] = [],
  waitMs?: number,
): readonly TestMember[] {
  const places: TestMember[] = [];
  const names = Array.from({ length: count }, (_, at) => `node${at}`);
  const members = names.map((nodeId, at) => ({ nodeId, nodeKey: publicKeyOf(keyOfSeed(100 + at)) }));
  for (const [at, nodeId] of names.entries()) {
    const { balloon, apply } = memoryBalloon(nativeHash);
    const log = logs[at] ?? batches;
    const ends = new Set<number>();
    const disagreements: (string | undefined)[] = [];
    let applied = 0;
    const growth = createNotifier();
    const cosigning = createCosigning({
      origin,
      cosigner: createCosigner(nodeId, keyOfSeed(100 + at)),
      rootAt: (size) =>
        Promise.resolve(ends.has(size) ? balloon.snapshotAt(size - 1).snapshot.historyDigest : undefined),
      members: () => members,
      peers: () =>
        names
          .filter((name) => name !== nodeId)
          .map((name): Peer => ({
            nodeId: name,
            fetch: (path) =>
              way(
                places.find((place) => place.nodeId === name)!,
                path,
              ),
          })),
      onDisagreement: (other) => disagreements.push(other),
      published: (from) => Promise.resolve([`${nodeId} from ${from}`]),
      grown: growth.next,
      now: () => NOW,
      waitMs,
    });
    let returns = 0;
    const collect = createCollector({
      cosigning,
      isLeader: () => isLeader,
      onReturn: () => (returns += 1),
      signal: stop.signal,
      retryMs: 1,
      ...(waitMs === undefined ? {} : { timeoutMs: waitMs }),
    });
    function grow(): void {
      apply(batchOf(applied + 1, log[applied]!));
      applied += 1;
      ends.add(balloon.size);
      growth.notify();
    }
    places.push({
      nodeId,
      cosigning,
      collect: async ({ checkpoint }) => ({ lines: (await collect(checkpoint)).join('') }),
      returns: () => returns,
      grow,
      disagreements,
      signed: (version) => signSnapshot(balloon, version, signer),
    });
  }
  return places;
}

async function straight(peer: TestMember, path: string): Promise<Uint8Array> {
  const bytes = await createRouter(peer.cosigning.routes)(path);
  if (bytes === undefined) throw new QedError('not-found', `nothing at ${path}`);
  return bytes;
}

const namesIn = ({ lines }: { readonly lines: string }): string[] =>
  Array.from(lines.matchAll(/^— (node\d)/gm), ([, name]) => name!).sort();
const growAll = (places: readonly TestMember[], times = 1): void => {
  for (let i = 0; i < times; i++) for (const place of places) place.grow();
};

it('collects all cosignatures and satisfies a verifier policy', async () => {
  const places = cluster(3);
  growAll(places, 3);
  const signed = places[0]!.signed(5);
  const collected = await places[0]!.collect(signed);
  const { lines } = collected;
  expect(namesIn(collected)).toEqual(['node0', 'node1', 'node2']);
  const verifiers = [0, 1, 2].map((at) =>
    verifierOf({ nodeId: `node${at}`, nodeKey: publicKeyOf(keyOfSeed(100 + at)) }),
  );
  const policy = thresholdPolicy(verifiers, 3);
  const found = checkSignedSnapshot(
    withLines(signed, lines),
    { log: signer.verifier, policy },
    { hash: nativeHash, verify: nativeVerify },
  );
  expect(found.quorumTime).toBe(1_700_000_000);
  expect(namesIn({ lines: places[1]!.cosigning.verifiedLines(withLines(signed, lines).checkpoint) })).toEqual(
    ['node0', 'node1', 'node2'],
  );
});

it('returns its own cosignature on a single node', async () => {
  const places = cluster(1);
  growAll(places);
  expect(namesIn(await places[0]!.collect(places[0]!.signed(1)))).toEqual(['node0']);
});

it('waits for a peer in another region that is also behind', async () => {
  const [a, b] = cluster(2, async (peer, path) => {
    const response = straight(peer, path);
    await wait(150);
    peer.grow();
    return response;
  }) as [TestMember, TestMember];
  a.grow();
  expect(namesIn(await a.collect(a.signed(1)))).toEqual(['node0', 'node1']);
  expect([a.returns(), b.disagreements]).toEqual([0, []]);
});

it('does not wait for a peer that stays behind', async () => {
  const [a, b, c] = cluster(3, straight, [], 50) as [TestMember, TestMember, TestMember];
  growAll([a, b]);
  expect(namesIn(await a.collect(a.signed(1)))).toEqual(['node0', 'node1']);
  expect(
    await codeOfPromise(
      createRouter(c.cosigning.routes)(`cosign/2/${encodeHex(a.signed(1).snapshot.historyDigest)}`),
    ),
  ).toBe('busy');
});

it.each<[string, () => Promise<never>]>([
  ['hangs', () => new Promise(() => undefined)],
  ['refuses connections', () => Promise.reject(new QedError('unreachable', 'connection refused'))],
])('skips a peer that %s, and includes it in the first publication after its return', async (_how, fail) => {
  let isDown = true;
  const way: Way = (peer, path) => (isDown && peer.nodeId === 'node2' ? fail() : straight(peer, path));
  const places = cluster(3, way, [], 50);
  growAll(places, 3);
  const [{ collect, signed, returns }] = places as [TestMember];
  expect(namesIn(await collect(signed(1)))).toEqual(['node0', 'node1']);
  // `collect` resolves before any timer can fire.
  expect(await Promise.race([collect(signed(2)).then(namesIn), wait(0)])).toEqual(['node0', 'node1']);
  isDown = false;
  await until('the peer has returned', () => returns() === 1);
  expect(namesIn(await collect(signed(5)))).toEqual(['node0', 'node1', 'node2']);
});

it('stops retrying an absent peer when it is no longer the leader', async () => {
  let requests = 0;
  const [a] = cluster(2, () => {
    isLeader = (requests += 1) < 3;
    return Promise.reject(new QedError('unreachable', 'connection refused'));
  }) as [TestMember];
  a.grow();
  await a.collect(a.signed(1));
  await until('it has retried', () => !isLeader);
  await wait(20);
  expect([requests, a.returns()]).toEqual([3, 0]);
});

it('fetches publications only from the leader', async () => {
  let forgery: string | undefined;
  const [a] = cluster(3, async (peer, path) =>
    forgery === undefined ? straight(peer, path) : encodeUtf8(forgery),
  ) as [TestMember];
  expect(await a.cosigning.fetchPublished('node2', 7)).toEqual(['node2 from 7']);
  expect(await a.cosigning.fetchPublished('node0', 7)).toEqual([]);
  for (forgery of ['', '{}', '[1]']) {
    expect(await codeOfPromise(a.cosigning.fetchPublished('node2', 7))).toBe('server-failed');
  }
});

it('reports a root mismatch, and neither side cosigns', async () => {
  const other = [batches[0]!, [digestOf('x')], batches[2]!];
  const [a, b, c] = cluster(3, straight, [batches, other, batches]) as [TestMember, TestMember, TestMember];
  growAll([a, b, c], 2);
  expect(namesIn(await a.collect(a.signed(2)))).toEqual(['node0', 'node2']);
  expect(a.disagreements).toEqual(['node1']);
  expect(b.disagreements).toEqual([undefined]);
  // Each disagreement is reported only once.
  await a.collect(a.signed(2));
  expect([a.disagreements.length, b.disagreements.length]).toEqual([1, 1]);
  // The nodes continue to cosign the sizes on which they agree.
  await a.collect(a.signed(1));
  await until('the peer has returned', () => a.returns() === 1);
  expect(namesIn(await a.collect(a.signed(1)))).toEqual(['node0', 'node1', 'node2']);
});

it('never cosigns two roots of one size, nor what is not the end of a batch', async () => {
  const [a, b] = cluster(2, straight, [], 5) as [TestMember, TestMember];
  growAll([a, b], 3);
  const cosigned = new Map<number, Set<string>>();
  for (let size = 1; size <= 7; size++) {
    for (const root of [a.signed(0), a.signed(1), a.signed(2), a.signed(5)].map(({ snapshot }) =>
      encodeHex(snapshot.historyDigest),
    )) {
      const bytes = await createRouter(b.cosigning.routes)(`cosign/${size}/${root}`).catch(() => undefined);
      if (bytes !== undefined) cosigned.set(size, (cosigned.get(size) ?? new Set()).add(root));
    }
  }
  expect([...cosigned.keys()]).toEqual([2, 3, 6]);
  for (const roots of cosigned.values()) expect(roots.size).toBe(1);
});

describe('a peer response', () => {
  const root = 'ab'.repeat(32);
  it.each([
    'cosign',
    'cosign/',
    'cosign/0/',
    `cosign/0/${root}`,
    `cosign/01/${root}`,
    `cosign/1/${root.toUpperCase()}`,
    `cosign/1/${root}/x`,
    'head/1',
    'published',
    'published/x',
    'published/1/',
    '',
  ])('is not a cosignature for %j', async (path) => {
    const places = cluster(1);
    growAll(places);
    expect(await createRouter(places[0]!.cosigning.routes)(path)).toBeUndefined();
  });

  it.each<[string, (line: string, at: TestMember) => string]>([
    ['nothing', () => ''],
    ['no line', () => 'x'],
    ['two lines', (line) => line + line],
    ['a line without a newline', (line) => line.slice(0, -1)],
    [
      "another node's line",
      (_line, { signed }) =>
        createCosigner('node2', keyOfSeed(102)).cosign(
          { origin, size: 6, root: signed(5).snapshot.historyDigest },
          1,
        ),
    ],
    [
      'a line of another checkpoint',
      (_line, { signed }) =>
        createCosigner('node1', keyOfSeed(101)).cosign(
          { origin, size: 6, root: signed(2).snapshot.historyDigest },
          1,
        ),
    ],
    ['a signature of the log', (_line, { signed }) => signed(5).checkpoint.split('\n\n')[1]!],
  ])('is verified before use: %s', async (_name, forgery) => {
    const places = cluster(2, async (peer, path) =>
      encodeUtf8(forgery(decodeUtf8(await straight(peer, path))!, peer)),
    );
    growAll(places, 3);
    expect(namesIn(await places[0]!.collect(places[0]!.signed(5)))).toEqual(['node0']);
    expect(places[0]!.disagreements).toEqual(['node1']);
  });
});

it('filters out unknown and invalid cosignatures', () => {
  const places = cluster(2);
  growAll(places, 3);
  const signed = places[0]!.signed(5);
  const head = { origin, size: 6, root: signed.snapshot.historyDigest };
  const good = createCosigner('node1', keyOfSeed(101)).cosign(head, 7);
  const outsider = createCosigner('example.net/outsider', keyOfSeed(9)).cosign(head, 7);
  const forged = createCosigner('node0', keyOfSeed(100)).cosign({ ...head, size: 5 }, 7);
  const note = signed.checkpoint + outsider + forged + good;
  expect(places[0]!.cosigning.verifiedLines(note)).toBe(good);
  expect(knownLines(note, [])).toBe('');
  const verifier = createCosigner('node1', keyOfSeed(101)).verifier;
  expect(openCosignatures(withLines(signed, good).checkpoint, [verifier])).toHaveLength(1);
});
