// Raises the replicated cluster version to the lowest peer version of all members. It never
// decreases, so a node can be rolled back only until the last member is upgraded.
import { repeat } from '../base/sleep.ts';
import { PEER_VERSION } from '../base/versions.ts';
import { type Peer } from '../consensus/peers/peer.ts';
import { encodeU64, readU64, U64_BYTES } from '../crypto/encoding.ts';
import { encodeVersionChange } from '../state/record.ts';
import { type NodeContext, type Service } from './node.ts';

const VERSION_PATH = 'peer-version';
const LIMITS = { bytesMax: U64_BYTES, timeoutMs: 2_000, isFrequent: true } as const;
const POLL_MS = 1_000;

export function clusterVersionService({ engine, state }: NodeContext): Service {
  async function raise(signal: AbortSignal): Promise<void> {
    if (state.clusterVersion === PEER_VERSION || !engine.status().isLeader) return;
    const versions = await Promise.all(engine.peers().map((peer) => versionOf(peer, signal)));
    const clusterVersion = Math.min(PEER_VERSION, ...versions);
    if (clusterVersion > state.clusterVersion) engine.submit(encodeVersionChange({ clusterVersion }));
  }

  return {
    handle: (path) => (path === VERSION_PATH ? encodeU64(PEER_VERSION) : undefined),
    start: () => ({ close: repeat(POLL_MS, raise) }),
  };
}

/** 0 for a member that is down, because it may return with an older release. */
async function versionOf({ fetch }: Peer, signal: AbortSignal): Promise<number> {
  return (await fetch(VERSION_PATH, { ...LIMITS, signal }).then(readU64, () => undefined)) ?? 0;
}
