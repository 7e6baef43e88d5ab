// Raises the replicated cluster version to the lowest peer version of all members. It never
// decreases, so a node can be rolled back only until the last member is upgraded.
import { repeat } from '../../core/base/sleep.ts';
import { PEER_VERSION } from '../../core/base/versions.ts';
import { type Peer } from '../consensus/peers/peer.ts';
import { encodeVersionChange } from '../state/record.ts';
import { type NodeContext, type Service } from './node.ts';
import { call, route } from '../consensus/peers/peer-call.ts';
import { PEER_API } from './peer-api.ts';

const POLL_MS = 1_000;

export function clusterVersionService({ engine, state }: NodeContext): Service {
  async function raise(signal: AbortSignal): Promise<void> {
    if (state.clusterVersion === PEER_VERSION || !engine.status().isLeader) return;
    const versions = await Promise.all(engine.peers().map((peer) => versionOf(peer, signal)));
    const clusterVersion = Math.min(PEER_VERSION, ...versions);
    if (clusterVersion > state.clusterVersion) engine.submit(encodeVersionChange({ clusterVersion }));
  }

  return {
    routes: [route(PEER_API.peerVersion, () => PEER_VERSION)],
    start: () => ({ close: repeat(POLL_MS, raise) }),
  };
}

/** 0 for a member that is down, because it may return with an older release. */
async function versionOf(peer: Peer, signal: AbortSignal): Promise<number> {
  return (await call(peer, PEER_API.peerVersion, {}, { signal }).catch(() => undefined)) ?? 0;
}
