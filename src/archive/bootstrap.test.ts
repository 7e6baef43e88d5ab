// A node that catches up takes its entries from an archive, and only the rest from its peers.
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { applyRecord } from '../../testutils/fixtures/records.ts';
import { signSnapshot } from '../protocol/proofs/sign-snapshot.ts';
import { nativeVerify as verify, privateKeyFromSeed } from '../crypto/ed25519-node.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { createCatchUpServer } from '../node/catch-up/catch-up-server.ts';
import { catchUp } from '../node/catch-up/catch-up.ts';
import { type Peer } from '../consensus/peers/peer.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { archiveFiles } from './open-archive.ts';
import { memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { type ArchivedObject } from './manifest.ts';
import { createBootstrap } from './bootstrap.ts';
import { TABLES } from '../features/tables.ts';

const signer = createLogSigner('example.org/log', privateKeyFromSeed(new Uint8Array(32).fill(1)));
const log = signer.verifier;
const open = (): Promise<StateMachine> =>
  openStateMachine({ tables: TABLES, store: openMemoryStore(), hash, durable: false });

function peerOf(state: StateMachine, requested: string[]): Peer {
  const sign = (version: number) => signSnapshot(state.balloon, version, signer);
  const response = createCatchUpServer({ state, sign, reach: () => Promise.resolve() });
  return {
    nodeId: 'peer',
    async fetch(path) {
      requested.push(path);
      return (await response(path))!;
    },
  };
}

it('prefers the archive and falls back to peers if it is corrupt', async () => {
  const random = seededRandom(5);
  const state = await open();
  const add = async (records: number): Promise<void> => {
    for (let at = 0; at < records; at += 1) {
      const requests = [{ key: undefined, eventDigests: random.bytes(32 * (1 + random.below(200))) }];
      await applyRecord(state, state.position + 1, { time: 1_000 + at, requests });
    }
  };
  await add(20);
  const store = memoryObjectStore();
  const archivedSize = state.balloon.size;
  const part = { first: 0, end: archivedSize, objects: [] as ArchivedObject[] };
  for await (const { descriptor, bytes } of state.sealed.render(part)) {
    store.content.set(descriptor.kind, bytes);
    part.objects.push({ ...descriptor, name: descriptor.kind });
  }
  const { checkpoint } = signSnapshot(state.balloon, archivedSize - 1, signer);
  const contents = { checkpoint, size: archivedSize, purged: archivedSize, segments: [], tail: [part] };
  await add(5);

  for (const isCorrupt of [false, true]) {
    if (isCorrupt) store.content.get('entries')![7]! ^= 1;
    const requested: string[] = [];
    const failures: unknown[] = [];
    const fresh = await open();
    await catchUp({
      state: fresh,
      peers: [peerOf(state, requested)],
      archived: createBootstrap(archiveFiles(store, contents), log, (error) => failures.push(error)),
      index: 1,
      log,
      hash,
      verify,
      signal: new AbortController().signal,
      chunkEntries: 1_024,
    });
    expect(fresh.balloon.snapshot).toEqual(state.balloon.snapshot);
    expect(fresh.balloon.appliedIndex).toBe(state.balloon.appliedIndex);
    const entries = requested.filter((path) => path.startsWith('entries/'));
    const first = Math.min(...entries.map((path) => Number(path.split('/')[1])));
    expect(failures).toHaveLength(isCorrupt ? 1 : 0);
    if (isCorrupt) expect(first).toBe(0);
    else expect(first).toBeGreaterThan(archivedSize - 1_250);
  }
});
