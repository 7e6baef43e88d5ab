// A node that catches up takes its entries from an archive, and only the rest from its peers.
import { memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { applyRecord } from '../../testutils/fixtures/records.ts';
import { signSnapshot } from '../protocol/proofs/sign-snapshot.ts';
import { nativeVerify as verify, privateKeyFromSeed } from '../crypto/ed25519-node.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { createLogSigner } from '../crypto/signer.ts';
import { parseTilePath, tileBytes } from '../trees/history/tlog-tiles.ts';
import { createCatchUpServer } from '../node/catch-up/catch-up-server.ts';
import { catchUp } from '../node/catch-up/catch-up.ts';
import { type Peer } from '../consensus/peers/peer.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { createArchiver } from './archiver.ts';
import { createBootstrap } from './bootstrap.ts';
import { type Files } from '../storage/archive-files.ts';
import { TABLES } from '../features/tables.ts';
import { FORMAT, FORMAT_CONTENT } from './format-file.ts';

const signer = createLogSigner('example.org/log', privateKeyFromSeed(new Uint8Array(32).fill(1)));
const log = signer.verifier;
const open = (): Promise<StateMachine> =>
  openStateMachine({ tables: TABLES, store: openMemoryStore(), hash, durable: false });

function filesOf({ balloon }: StateMachine): Files {
  return {
    name: 'node',
    async get(path) {
      await Promise.resolve();
      if (path === 'checkpoint')
        return { bytes: encodeUtf8(signSnapshot(balloon, balloon.size - 1, signer).checkpoint), tag: '' };
      if (path === FORMAT) return { bytes: FORMAT_CONTENT, tag: '' };
      const tile = parseTilePath(path);
      return tile && { bytes: tileBytes(balloon.view, tile), tag: '' };
    },
    close: () => Promise.resolve(),
  };
}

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
  const files = memoryFiles();
  await createArchiver({ source: filesOf(state), files, log, hash, scope: 'public' }).advance();
  const archivedSize = state.balloon.size;
  await add(5);

  for (const isCorrupt of [false, true]) {
    if (isCorrupt) files.content.get('tile/entries/001')![7]! ^= 1;
    const requested: string[] = [];
    const failures: unknown[] = [];
    const fresh = await open();
    await catchUp({
      state: fresh,
      peers: [peerOf(state, requested)],
      archived: createBootstrap(files, log, (error) => failures.push(error)),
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
