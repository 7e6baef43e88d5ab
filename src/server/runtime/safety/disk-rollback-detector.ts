// Detects that a node's disk was replaced by an older copy, using per-peer handshake counters.
//
// Each pair of nodes handshakes at startup and every ten seconds. The sender persists the
// incremented counter before sending it, and the receiver persists it too. A peer can therefore
// hold a higher value only if the sender's disk was rolled back. Such a node may have lost votes
// and records, so it stays out of consensus until rebuilt. Otherwise a majority of rolled-back
// nodes could elect a leader that lacks acknowledged events.
//
// Handshakes also exchange the latest published checkpoint, so a cluster detects data loss as soon
// as a node with the lost data returns.
import { setMaxListeners } from 'node:events';
import { join } from 'node:path';
import { z } from 'zod';
import { sleep } from '../../../core/base/sleep.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { QedError, hasCode } from '../../../core/base/errors.ts';
import { replaceFile, diskError, type Disk } from '../../storage/disk.ts';
import { type MemberRecord } from '../../consensus/peers/members.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { parseStored } from '../../../core/base/json.ts';
import { call, route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

type Member = Pick<MemberRecord, 'id' | 'nodeId'>;

export interface HandshakeProgress {
  readonly ownId: number;
  readonly peers: readonly Pick<Peer, 'nodeId'>[];
  /** From the newest reported membership: the local one may list nodes that no longer exist. */
  readonly voters: readonly Member[];
  /** The node ids of the peers that have completed a handshake. */
  readonly responded: ReadonlySet<string>;
  readonly waitedMs: number;
}

/**
 * How long to wait for peers that are down. After that a majority is enough, because nothing can be
 * decided without one anyway.
 */
export const TIMEOUT_MS = 3_000;

export function mayParticipate(progress: HandshakeProgress, timeoutMs = TIMEOUT_MS): boolean {
  const { ownId, peers, voters, responded, waitedMs } = progress;
  if (peers.every(({ nodeId }) => responded.has(nodeId))) return true;
  const present = voters.filter(({ id, nodeId }) => id === ownId || responded.has(nodeId));
  return waitedMs >= timeoutMs && present.length * 2 > voters.length;
}

/** Persistent handshake counters. */
export interface HandshakeCounters {
  /** The last counter sent to each peer, by node id. */
  readonly sent: Map<string, number>;
  /** The last counter received, by member id. A rebuilt node gets a new id. */
  readonly received: Map<string, number>;
  /** Resolves when the current counters are durable. */
  readonly save: () => Promise<void>;
}

interface Cluster {
  readonly ownId: number;
  readonly peers: () => readonly Peer[];
  readonly members: () => readonly Member[];
  readonly voters: () => readonly Member[];
}

export interface RollbackDetectorOptions {
  readonly engine: Cluster;
  /** Default: in-memory counters. */
  readonly book?: HandshakeCounters | undefined;
  /** True for a new member, for which no peer has a counter. */
  readonly isNew?: boolean | undefined;
  /** Called with a peer's published checkpoint. Resolves with true if the local log contains it. */
  readonly onCheckpoint: (checkpoint: string, nodeId: string) => Promise<boolean>;
  /** Called when a peer lacks published entries. */
  readonly onLacking: (nodeId: string) => void;
  readonly onRollback: (error: QedError) => void;
  readonly everyMs?: number | undefined;
  readonly timeoutMs?: number | undefined;
}

export interface RollbackDetector {
  /**
   * True once the handshakes show no rollback, so the node may vote and acknowledge records. Never
   * reverts to false.
   */
  readonly mayParticipate: () => boolean;
  readonly routes: readonly PeerRoute[];
  /** Starts the handshakes. `published` returns the latest published checkpoint. */
  readonly start: (getPublished: () => string | undefined) => void;
  readonly close: () => Promise<void>;
}

const EVERY_MS = 10_000;
const RETRY_MS = 200;
const COMPARE_MS = 500;

export function createRollbackDetector(options: RollbackDetectorOptions): RollbackDetector {
  const { engine, book = memoryCounters(), isNew = true, everyMs = EVERY_MS, timeoutMs } = options;
  const { sent, received } = book;
  const stop = new AbortController();
  // Each handshake listens to this signal until its timeout.
  setMaxListeners(0, stop.signal);
  /** Peers that have acknowledged the last counter sent. */
  const met = new Set<string>();
  const inFlight = new Set<string>();
  let published: (() => string | undefined) | undefined;
  let isAdmitted = isNew;
  let isRolledBack = false;
  let running: Promise<void> = Promise.resolve();

  const isOver = (): boolean => isRolledBack || stop.signal.aborted;
  const pause = (ms: number): Promise<void> => sleep(ms, stop.signal);

  async function sendCounter(peer: Peer, own: number): Promise<void> {
    const { nodeId } = peer;
    const before = sent.get(nodeId) ?? 0;
    // Resend an unacknowledged counter. Incrementing it could overtake the peer's value and mask a
    // rollback.
    const number = met.has(nodeId) || before === 0 ? before + 1 : before;
    if (number !== before) {
      sent.set(nodeId, number);
      await book.save();
    }
    met.delete(nodeId);
    const request = { member: own, counter: number, checkpoint: encodeUtf8(published?.() ?? '') };
    const response = await call(peer, PEER_API.handshake, request, { signal: stop.signal });
    if (response.counter > number) reportRollback(nodeId);
    met.add(nodeId);
    void containsCheckpoint(response.checkpoint, nodeId);
  }

  function reportRollback(nodeId: string): void {
    if (isRolledBack) return;
    isRolledBack = true;
    options.onRollback(
      new QedError(
        'head-rollback',
        `the data of this node was rolled back to an older copy: ${nodeId} has a higher handshake counter`,
        {
          hint: 'The node may lack acknowledged records and will not participate in the cluster. Run qed rebuild.',
        },
      ),
    );
  }

  /**
   * Returns true if the check cannot run now, e.g. without a leader. The next handshake repeats it.
   */
  async function containsCheckpoint(encodedCheckpoint: Uint8Array, nodeId: string): Promise<boolean> {
    const checkpoint = decodeUtf8(encodedCheckpoint) ?? '';
    return checkpoint === '' || options.onCheckpoint(checkpoint, nodeId).catch(() => true);
  }

  /** Returns false if the peer did not respond. */
  async function handshake(peer: Peer, isFirst: boolean): Promise<boolean> {
    const { nodeId } = peer;
    const own = engine.ownId;
    // This node has joined but has not yet applied its own membership change.
    if (!engine.members().some(({ id }) => id === own)) return true;
    if (inFlight.has(nodeId)) return false;
    inFlight.add(nodeId);
    try {
      await sendCounter(peer, own);
      // The first handshake repeats the stored counter. The second increments it, so any disk copy
      // from before this start becomes detectable.
      if (isFirst && !isRolledBack) await sendCounter(peer, own);
      return true;
    } catch (error) {
      if (hasCode(error, 'head-rollback')) options.onLacking(nodeId);
      // Removal from the cluster is handled elsewhere.
      return hasCode(error, 'node-removed');
    } finally {
      inFlight.delete(nodeId);
    }
  }

  async function initialHandshakes(): Promise<void> {
    const from = performance.now();
    const responded = new Set<string>();
    while (!isAdmitted && !isOver()) {
      const missing = engine.peers().filter(({ nodeId }) => !responded.has(nodeId));
      const round = missing.map(async (peer) => {
        if (await handshake(peer, true)) responded.add(peer.nodeId);
      });
      // Time out so that an unresponsive peer does not block the others.
      await Promise.race([Promise.all(round), pause(RETRY_MS)]);
      const waitedMs = performance.now() - from;
      const progress = {
        ownId: engine.ownId,
        peers: engine.peers(),
        voters: engine.voters(),
        responded,
        waitedMs,
      };
      isAdmitted = !isOver() && mayParticipate(progress, timeoutMs);
      if (!isAdmitted) await pause(RETRY_MS);
    }
  }

  async function run(): Promise<void> {
    await initialHandshakes();
    while (!isOver()) {
      await pause(everyMs);
      await Promise.all(engine.peers().map((peer) => handshake(peer, false)));
    }
  }

  return {
    mayParticipate: () => isAdmitted,
    routes: [
      route(PEER_API.handshake, async ({ member, counter: number, checkpoint }) => {
        if (!published) throw new QedError('busy', 'this node is starting');
        const caller = engine.members().find(({ id }) => id === member);
        const before = received.get(String(member)) ?? 0;
        if (caller && number > before) {
          received.set(String(member), number);
          await book.save();
        }
        // A leader that lacks signed entries must detect it before replicating to the caller. The
        // check may itself need a response from the caller, so the timeout is short.
        const isLacking =
          caller &&
          (await Promise.race([containsCheckpoint(checkpoint, caller.nodeId), pause(COMPARE_MS)])) === false;
        if (isLacking) throw new QedError('head-rollback', 'this node lacks entries that the log has signed');
        return { counter: Math.max(number, before), checkpoint: encodeUtf8(published() ?? '') };
      }),
    ],
    start: (getPublished: () => string | undefined) => {
      published = getPublished;
      running = run();
    },
    close: async () => {
      stop.abort();
      await running;
    },
  };
}

function memoryCounters(): HandshakeCounters {
  return { sent: new Map(), received: new Map(), save: () => Promise.resolve() };
}

// --- persistence

const numbers = z.record(z.string(), z.int().min(0));
const countersFile = z.strictObject({
  format: z.literal('qed handshakes v1'),
  sent: numbers,
  received: numbers,
});
export const COUNTERS_FILE = 'handshakes.json';
const CORRUPT_COUNTERS_HINT =
  'Without it, the node cannot show that it has kept its votes. Run qed rebuild, or qed recover if it is the only node.';

/** Counters live in the replicated log's directory, so both are copied and restored together. */
export async function openHandshakeCounters(directory: string, disk: Disk): Promise<HandshakeCounters> {
  const path = join(directory, COUNTERS_FILE);
  const known = await readCounters(directory, disk).catch((cause: unknown) => {
    throw diskError(`read ${path}`, cause);
  });
  const sent = new Map(Object.entries(known.sent));
  const received = new Map(Object.entries(known.received));
  const mutex = new Mutex();

  async function write(): Promise<void> {
    const sentNow = Object.fromEntries(sent);
    const receivedNow = Object.fromEntries(received);
    const text = JSON.stringify({ format: 'qed handshakes v1', sent: sentNow, received: receivedNow });
    const file = await replaceFile(disk, path, encodeUtf8(text));
    await file.close();
  }

  return {
    sent,
    received,
    save: () => mutex.run(write),
  };
}

async function readCounters(
  directory: string,
  disk: Disk,
): Promise<Pick<z.output<typeof countersFile>, 'sent' | 'received'>> {
  await disk.makeDirectory(directory);
  const isThere = (await disk.list(directory)).includes(COUNTERS_FILE);
  const path = join(directory, COUNTERS_FILE);
  return isThere
    ? parseStored(path, await disk.read(path), countersFile, CORRUPT_COUNTERS_HINT)
    : { sent: {}, received: {} };
}
