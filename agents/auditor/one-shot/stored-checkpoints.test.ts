// A checkpoint that cannot be compared may be the one that exposes a rewrite.
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { signedTreeOf } from '../../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { checkpointName } from '../../../src/server/archive/object-names.ts';
import { type ObjectStore } from '../../../src/server/archive/store/object-store.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { type Tree } from '../../../src/server/replay/tile-reader.ts';
import { GapError } from '../../../src/server/storage/sealed/gaps.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';
import { compareStoredCheckpoints, readStoredCheckpoints } from './stored-checkpoints.ts';

const log = signedLog([payloadRequest(['a']), payloadRequest(['b'])]);
const trust = trustKey(log.trust.log);
const name = checkpointName(1, trust.log);
const honest = memoryObjectStore(new Map([[name, encodeUtf8(log.signedSnapshot(0).checkpoint)]]));

async function compare(store: ObjectStore, forged: Partial<Tree> = {}) {
  const { target, tree } = await signedTreeOf(log);
  const stored = await readStoredCheckpoints(store, trust);
  return (await compareStoredCheckpoints(stored, { target, tree: { ...tree, ...forged }, hash, trust }, 0))
    .checks;
}

it('verifies a checkpoint of the audited history', async () => {
  expect(await compare(honest)).toMatchObject([{ status: 'verified' }]);
});

it('is incomplete if a listed checkpoint is withheld', async () => {
  expect(await compare({ ...honest, get: () => Promise.resolve(undefined) })).toMatchObject([
    { status: 'incomplete', code: 'not-found', message: `${name}: it is listed by memory, but missing` },
  ]);
});

it('is incomplete if a checkpoint ends among versions that are declared lost', async () => {
  const rootAt = () => Promise.reject(new GapError({ first: 0, end: 256 }));
  expect(await compare(honest, { rootAt })).toMatchObject([
    {
      status: 'incomplete',
      code: 'block-damaged',
      message: '1 checkpoint in memory cannot be compared with lost versions.',
    },
  ]);
});

it('stops listing a store with too many versions, and says so', async () => {
  const flooded = memoryObjectStore(honest.content);
  flooded.oldVersions.set(
    name,
    Array.from({ length: 9 }, () => honest.content.get(name)!),
  );
  expect((await readStoredCheckpoints(flooded, trust, 10)).problems).toEqual([]);
  const { problems, checkpoints } = await readStoredCheckpoints(flooded, trust, 3);
  expect(problems[0]).toMatchObject({ status: 'incomplete', code: 'store-failed' });
  expect(problems[0]!.message).toContain('there are more than 3 objects');
  expect(checkpoints.length).toBeLessThan(10);
});

it.each([
  [false, 'failed'],
  [true, 'verified'],
])(
  'holds a checkpoint inside a batch against the log, unless its key is revoked: %s',
  async (isRevoked, status) => {
    const next = signedLog([payloadRequest(['a', 'b'])], { origin: 'example.org/next', seed: 2 });
    const { target, tree } = await signedTreeOf(next);
    const note = log.signer.signCheckpoint({ size: 1, root: await tree.rootAt(1) });
    const later = {
      ...trustKey(next.trust.log),
      past: [{ verifier: trust.log, size: 2, root: tree.root, isRevoked }],
    };
    const stored = await readStoredCheckpoints(memoryObjectStore(new Map([[name, encodeUtf8(note)]])), later);
    expect(await compareStoredCheckpoints(stored, { target, tree, hash, trust: later }, 0)).toMatchObject({
      checks: [{ status }],
    });
  },
);
