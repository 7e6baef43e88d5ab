// Compares state digests across nodes, periodically and on a suspected divergence. The leader first
// fetches each voter's digest at the same record count. If a majority agrees on a different digest,
// the leader has diverged and must not stop the others. Otherwise it replicates its digest, and any
// node with a different one stops serving.
import { encodeComparison } from '../../state/record.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { type ClusterEngine } from '../../consensus/cluster-engine.ts';
import { call } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

export interface CompareOptions {
  readonly engine: Pick<ClusterEngine, 'submit' | 'peers' | 'members' | 'resign'>;
  readonly state: Pick<StateMachine, 'count' | 'stateDigest' | 'compare'>;
  readonly signal?: AbortSignal;
}

/**
 * Resolves when the comparison has been submitted. Rejects with `diverged` if this node is the one
 * that differs; it has then handed over its leadership. A lost comparison is not repeated, because
 * another one follows anyway.
 */
export async function compareStates({ engine, state, signal }: CompareOptions): Promise<void> {
  const { count: number } = state;
  const own = state.stateDigest(number);
  if (number === 0 || !own) return;
  const voters = engine
    .members()
    .filter(({ isVoter }) => isVoter)
    .map(({ nodeId }) => nodeId);
  const peers = engine.peers().filter(({ nodeId }) => voters.includes(nodeId));
  const responses = await Promise.all(
    peers.map((peer) => call(peer, PEER_API.stateDigest, { number }, { signal }).catch(() => undefined)),
  );
  const others = majorityOf(responses, voters.length);
  if (!others || equalBytes(others, own)) {
    engine.submit(encodeComparison({ number, stateDigest: own }));
    return;
  }
  try {
    await state.compare({ number, stateDigest: others });
  } finally {
    await engine.resign(signal).catch(() => undefined);
  }
}

/** The digest that more than half of all voters have, or undefined. */
function majorityOf(responses: readonly (Uint8Array | undefined)[], voters: number): Uint8Array | undefined {
  const digests = responses.filter((digest) => digest !== undefined);
  return digests.find((one) => digests.filter((other) => equalBytes(one, other)).length * 2 > voters);
}
