// Opens a node's state machine. A new member first installs a state snapshot, from the archive to
// spare the cluster, or else from a peer. If there is none, its catch-up replays the whole log.
import { openSnapshots, type ArchivedSnapshots } from '../../archive/snapshots.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { hasCode } from '../../../core/base/errors.ts';
import { backoffMs } from '../../../core/base/retry.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { openStateMachine } from '../../state/open-state-machine.ts';
import {
  completeSnapshot,
  prepareTarget,
  unpackSnapshot,
  type SnapshotTarget,
} from '../../state/snapshot/install.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { describeGaps, mergeGaps } from '../../storage/sealed/gaps.ts';
import { verifiedPayloads } from '../read/payload-matches.ts';
import { createPeerPayloads } from '../maintenance/peer-payloads.ts';
import { fetchGaps, fetchRange, fetchSnapshot, peerSegments } from './transfer.ts';
import { progressLog, type Logger } from '../../../core/base/logger.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';

export interface JoinSources {
  /** Empty unless this node may need a snapshot. */
  readonly peers: () => Promise<readonly Peer[]>;
  readonly archive: ObjectStore | undefined;
  /** The node reads evicted segments from `archive`, so it need not download them. */
  readonly evicts: boolean;
  readonly log: Verifier;
  readonly signal: AbortSignal;
  readonly logger: Logger;
}

/** On etcd, the members learn of a new one only at their next poll. */
const PEER_WAIT_MS = 5_000;
const BACKOFF = { initialMs: 100, maxMs: 10_000 };

export async function openJoinedState(target: SnapshotTarget, sources: JoinSources): Promise<StateMachine> {
  const open = () => openStateMachine({ ...target, files: target.openFiles() });
  const stage = await prepareTarget(target);
  const peers = stage === 'occupied' ? [] : await sources.peers();
  if (peers.length === 0) return open();
  const found = await findPeer(peers, sources);
  if (stage === 'empty' && found?.range.end === 0) return open();
  sources.logger.info('installing a state snapshot; the node starts serving afterwards');
  if (stage === 'empty' && !(await unpack(target, found, sources))) return open();
  await complete(target, peers, found, sources);
  const state = await open();
  try {
    if (found) await fetchTailPayloads(state, found.peer);
  } catch (error) {
    await state.close();
    throw error;
  }
  const { size } = state.balloon;
  if (size > 0) sources.logger.info(`installed a state snapshot of ${size} events`);
  return state;
}

interface FoundPeer {
  readonly peer: Peer;
  readonly range: VersionRange;
}

function report(error: unknown, { signal, logger }: JoinSources): void {
  signal.throwIfAborted();
  logger.warn({ err: error }, 'could not install a state snapshot');
}

/** The first that responds. */
async function findPeer(peers: readonly Peer[], sources: JoinSources): Promise<FoundPeer | undefined> {
  const deadline = performance.now() + PEER_WAIT_MS;
  const done = new AbortController();
  const signal = AbortSignal.any([sources.signal, done.signal]);

  async function ask(peer: Peer): Promise<FoundPeer> {
    for (let attempt = 0; ; attempt++) {
      try {
        return { peer, range: await fetchRange(peer, signal) };
      } catch (error) {
        await sleep(backoffMs(attempt, BACKOFF), signal);
        if (signal.aborted || performance.now() > deadline) throw error;
      }
    }
  }

  try {
    return await Promise.any(peers.map(ask));
  } catch (error) {
    report((error as AggregateError).errors[0], sources);
    return undefined;
  } finally {
    done.abort();
  }
}

async function openArchived(sources: JoinSources): Promise<ArchivedSnapshots | undefined> {
  try {
    return sources.archive && (await openSnapshots(sources.archive, sources.log, { signal: sources.signal }));
  } catch (error) {
    report(error, sources);
    return undefined;
  }
}

async function unpack(
  target: SnapshotTarget,
  found: FoundPeer | undefined,
  sources: JoinSources,
): Promise<boolean> {
  const archived = await openArchived(sources);
  const candidates: { parts: AsyncIterable<Uint8Array>; size?: number }[] = [...(archived?.snapshots ?? [])];
  // The segments that the peer has evicted must come from the archive.
  if (found && (sources.evicts || found.range.first <= (archived?.sealedEnd ?? 0)))
    candidates.push({ parts: fetchSnapshot(found.peer, sources.signal) });
  for (const { parts, size } of candidates) {
    try {
      await unpackSnapshot(target, parts, size);
      return true;
    } catch (error) {
      report(error, sources);
    }
  }
  return false;
}

/** Retries indefinitely, because a replay would need the same segments. */
async function complete(
  target: SnapshotTarget,
  peers: readonly Peer[],
  found: FoundPeer | undefined,
  sources: JoinSources,
): Promise<void> {
  const { evicts, signal, logger } = sources;
  const ordered = new Set(found ? [found.peer, ...peers] : peers);
  const fromPeers = Array.from(ordered, (peer) => peerSegments(peer, signal));
  for (let attempt = 0; (await prepareTarget(target)) === 'unpacked'; attempt++) {
    const archived = await openArchived(sources);
    const listed = await fetchGaps(found && attempt === 0 ? [found.peer] : peers, signal);
    try {
      const lost = await completeSnapshot(target, {
        lost: mergeGaps([...(archived?.lost ?? []), ...listed]),
        sources: archived ? [archived.segments, ...fromPeers] : fromPeers,
        from: evicts ? Math.max(archived?.sealedEnd ?? 0, found?.range.first ?? 0) : 0,
        signal,
        onProgress: progressLog(logger),
      });
      if (lost.length > 0)
        logger.warn(
          `${describeGaps(lost)}; not checked: the keys, policies, holds, erasures, label chains and gateway offsets that the state snapshot claims for them`,
        );
    } catch (error) {
      if (hasCode(error, 'store-closed', 'node-removed')) throw error;
      report(error, sources);
      await sleep(backoffMs(attempt, BACKOFF), signal);
    }
  }
}

/**
 * Fetches the payloads of the unsealed events. Payloads that the peer does not supply stay missing,
 * and the running node fetches them.
 */
async function fetchTailPayloads(state: StateMachine, peer: Peer): Promise<void> {
  const { entries, maintenance, sealed } = state;
  const fetchPage = createPeerPayloads({ peers: () => [peer] });
  for (let from = sealed.end; from < entries.size;) {
    const { rows, next } = await fetchPage(from, entries.size);
    const page = rows.filter(({ version }) => version >= from && version < next);
    maintenance.add(verifiedPayloads(state, page));
    await state.flush();
    from = next;
  }
}
