// The outbox publishes signed snapshots. It follows the applied state from a stored position, not
// single requests. So after a crash or a change of leader, it may repeat a publication, but it
// never skips one.
//
// Each version is stored durably before it is published. Agents fetch this list to fill gaps in
// gossip (`GET /snapshots?from=`). The list includes history digests, so it also detects a
// rollback: if the log is shorter or has a different history, the outbox fails to open rather than
// sign a fork.
//
// The list holds only the leader's publications, which followers fetch from it. Gossip is not a
// source, because a third party can relay an unpublished snapshot.
//
// An idle log publishes a new snapshot immediately. Under load the interval grows from 100 ms to 1
// s, because each publication takes milliseconds from appends on every node. Without new events the
// last snapshot is repeated as a heartbeat. The same applies while a new snapshot waits for the
// next request to the witnesses.
import { setImmediate } from 'node:timers/promises';
import { type SignedSnapshot, type Snapshot } from '../../protocol/proofs/proof.ts';
import { concat, decodeUtf8, encodeU64, encodeUtf8, equalBytes, readU64 } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { mergeLines } from '../../crypto/note.ts';
import { assert, QedError } from '../../base/errors.ts';
import { type KeyRange, type Store, type Write } from '../../storage/store.ts';
import { type TreeHead } from '../safety/fork-guard.ts';
import { withLines } from './cosigning.ts';

/** A follower's record of a publication by the leader. */
export interface Publication {
  readonly snapshot: Pick<Snapshot, 'version' | 'historyDigest'>;
  /** Its cosignatures. */
  readonly lines: string;
}

export interface OutboxOptions {
  /** The outbox's own store, which it also closes. */
  readonly store: Store;
  /** The last version of the log, or undefined while it is empty. */
  readonly version: () => number | undefined;
  /** The signed snapshot of the record that ends with this version. */
  readonly signed: (version: number) => SignedSnapshot;
  /** The same without a signature, for a node that cannot sign at the moment. */
  readonly snapshot: (version: number) => Snapshot;
  /** Makes old versions available to `signed` and `snapshot` while `read` runs. */
  readonly load: <Result>(versions: readonly number[], read: () => Result) => Promise<Result>;
  /** True on the one node of the cluster that publishes. */
  readonly isLeader: () => boolean;
  /**
   * Collects the cosignature lines with which a snapshot is then published. If this rejects,
   * nothing is published. `asksWitnesses` is false only for a snapshot that was published before.
   */
  readonly cosign: (signedSnapshot: SignedSnapshot, asksWitnesses: boolean) => Promise<string>;
  /** Milliseconds until external witnesses may be asked again. Default: 0. */
  readonly untilWitnesses?: (() => number) | undefined;
  readonly publish: (signedSnapshot: SignedSnapshot) => Promise<unknown>;
  /**
   * Only used on followers: the snapshots that the leader published last, from this version on,
   * with their cosignatures. They must have been compared with this node's log.
   */
  readonly fetchPublished: (from: number) => Promise<readonly Publication[]>;
  readonly onFailure: (error: unknown) => void;
  /** Monotonic time in milliseconds. */
  readonly now: () => number;
  /** Initial interval between publications. Grows to `busyCadenceMs` under sustained load. */
  readonly cadenceMs?: number | undefined;
  readonly busyCadenceMs?: number | undefined;
  /** After this time without a publication, the last one is repeated. */
  readonly repeatMs?: number;
  /** Time to wait after a failure. */
  readonly retryMs?: number;
  /** How many publications the list retains at least. */
  readonly retained?: number;
}

/** Stores each version durably before it publishes it. May repeat one, but never skips one. */
export interface Outbox {
  /** Call this when the log has grown or this node has become leader. */
  readonly notify: () => void;
  /** Collects cosignatures and publishes again within `retryMs`, even if the log is idle. */
  readonly repeatSoon: () => void;
  /**
   * Published snapshots with their cosignatures, in order: at most `limit`, from version `from` on.
   */
  readonly published: (from: number, limit: number) => Promise<SignedSnapshot[]>;
  /** Recently published checkpoints from version `from` on, oldest first. Served to followers. */
  readonly recent: (from: number) => Promise<string[]>;
  /**
   * The last published snapshot with its cosignatures, or undefined if the log is empty. Throws
   * `busy` if this node has no publication yet.
   */
  readonly newest: () => SignedSnapshot | undefined;
  /**
   * Throws `head-rollback` or `consistency-mismatch` if the log does not continue what was
   * published. Call it on a leader after it has applied all committed records.
   */
  readonly check: () => void;
  /** The last published version, or undefined if there is none. */
  readonly version: () => number | undefined;
  readonly close: () => Promise<void>;
}

/** How long to sleep, and whether `notify` ends the sleep early. */
interface Pause {
  readonly ms: number;
  readonly isUntilNotified: boolean;
}

const SIGNED_AT_A_TIME = 16;
const CADENCE_MS = 100;
const BUSY_CADENCE_MS = 1_000;
const REPEAT_MS = 10_000;
const RETRY_MS = 1_000;
/** How often an up-to-date follower polls for new cosignatures. */
const FOLLOWER_POLL_MS = 2_000;
/** Maximum publications per response. A follower that is further behind skips the older ones. */
const RECENT_MAX = 256;
/** About a day under sustained load. */
const RETAINED = 100_000;

export async function openOutbox(options: OutboxOptions): Promise<Outbox> {
  const { store, now, cadenceMs = CADENCE_MS, repeatMs = REPEAT_MS, retryMs = RETRY_MS } = options;
  let cursor = await lastPublished(store);
  if (cursor !== undefined && options.isLeader()) {
    try {
      await options.load([cursor], () => checkContinues(cursor!, options));
    } catch (error) {
      await store.close();
      throw error;
    }
  }
  let untilTrim = 0;
  let publishedAt = -Infinity;
  /** True if the last publication failed, or lacks cosignatures that are available now. */
  let isRepeatDue = false;
  let pauseMs = cadenceMs;
  /** The version of the last attempt, if that was the first one for this version. */
  let missed: number | undefined;
  const stop = new AbortController();
  let wake: () => void = () => undefined;
  let isAwake = false;

  const isStopped = (): boolean => stop.signal.aborted;

  function notify(): void {
    isAwake = true;
    wake();
  }

  async function sleep({ ms, isUntilNotified }: Pause): Promise<void> {
    if ((isUntilNotified && isAwake) || isStopped()) return;
    await new Promise<void>((resolve) => {
      const timer = setTimeout(resolve, ms);
      wake = () => {
        if (!isUntilNotified && !isStopped()) return;
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /**
   * Stores each cosigner's latest cosignature for this version. Followers skip the fsync, because
   * they can refetch after a crash.
   */
  async function record({ snapshot, lines }: Publication, durable: boolean): Promise<void> {
    const { version, historyDigest } = snapshot;
    const key = encodeU64(version);
    const before = store.get(key);
    const value = concat(historyDigest, encodeUtf8(mergeLines(before ? linesOf(before) : '', lines)));
    if (!before || !equalBytes(before, value)) await store.write([{ type: 'put', key, value }], { durable });
    if (cursor === undefined || version > cursor) cursor = version;
    if (!before) untilTrim -= 1;
  }

  /** Reads the whole list, so it runs only after the list has grown by a sixteenth. */
  async function trim(): Promise<void> {
    const { retained = RETAINED } = options;
    untilTrim = retained / 16;
    const writes: Write[] = [];
    let count = 0;
    for await (const [key] of store.range({ reverse: true }))
      if (++count > retained) writes.push({ type: 'del', key });
    if (writes.length > 0) await store.write(writes, { durable: false });
  }

  /** Runs one iteration of the publishing loop. */
  async function step(): Promise<Pause> {
    isAwake = false;
    const version = options.version();
    if (version === undefined) return untilNotified(repeatMs);
    if (!options.isLeader()) return follow(version);
    const isNew = cursor === undefined || version > cursor;
    const isDue = untilWitnesses() <= 0;
    if (isNew && isDue) {
      await publishNext(version);
      return nextBackoff();
    }
    pauseMs = cadenceMs;
    if (cursor === undefined) return untilNotified(untilWitnesses());
    if (version < cursor) return untilNotified(repeatMs);
    if (untilRepeat() <= 0) await cosignAndSend(cursor, isDue);
    return untilNotified(Math.max(1, Math.min(untilRepeat(), isNew ? untilWitnesses() : Infinity)));
  }

  /** While the log is ahead of what was published, the leader will publish more. */
  async function follow(version: number): Promise<Pause> {
    const before = cursor;
    for (const publication of await options.fetchPublished(cursor ?? 0)) await record(publication, false);
    if (cursor !== version) return cursor === before ? fixedPause(cadenceMs) : nextBackoff();
    pauseMs = cadenceMs;
    return untilNotified(FOLLOWER_POLL_MS);
  }

  /** Doubles the interval after each consecutive new publication. */
  function nextBackoff(): Pause {
    const pause = fixedPause(pauseMs);
    pauseMs = Math.max(cadenceMs, Math.min(2 * pauseMs, options.busyCadenceMs ?? BUSY_CADENCE_MS));
    return pause;
  }

  /**
   * Publishes the newest state. If a version did not get its cosignatures in time, it is tried once
   * more before a newer one. A follower that is always slightly behind has applied it by then.
   */
  async function publishNext(newest: number): Promise<void> {
    const again = missed !== undefined && missed > (cursor ?? -1) ? missed : undefined;
    missed = again === undefined ? newest : undefined;
    await cosignAndSend(again ?? newest, true);
  }

  const untilRepeat = (): number =>
    publishedAt + (isRepeatDue ? Math.min(retryMs, repeatMs) : repeatMs) - now();
  const untilWitnesses = (): number => options.untilWitnesses?.() ?? 0;

  /**
   * Collects new cosignatures and stores them before publishing. So a repetition also shows that
   * the log is still alive.
   */
  async function cosignAndSend(version: number, asksWitnesses: boolean): Promise<void> {
    isRepeatDue = false;
    const signedSnapshot = await options.load([version], () => options.signed(version));
    const lines = await options.cosign(signedSnapshot, asksWitnesses);
    if (isStopped()) return;
    await record({ snapshot: signedSnapshot.snapshot, lines }, true);
    send(withLines(signedSnapshot, asksWitnesses ? lines : linesOf(store.get(encodeU64(version))!)));
  }

  /** Publishes without waiting for the network. If that fails, the snapshot is repeated soon. */
  function send(signedSnapshot: SignedSnapshot): void {
    publishedAt = now();
    options.publish(signedSnapshot).catch((error: unknown) => {
      options.onFailure(error);
      repeatSoon();
    });
  }

  function repeatSoon(): void {
    isRepeatDue = true;
    notify();
  }

  async function run(): Promise<void> {
    while (!isStopped()) {
      try {
        const pause = await step();
        if (untilTrim < 0) await trim();
        await sleep(pause);
      } catch (error) {
        if (isStopped()) return;
        options.onFailure(error);
        isRepeatDue = true;
        await sleep(fixedPause(retryMs));
      }
    }
  }

  /** The last stored version may not have been sent before the crash, so it is sent first. */
  function begin(): void {
    const version = options.version();
    if (cursor === undefined || version === undefined || version <= cursor || !options.isLeader()) return;
    send(publishedAs(cursor, store.get(encodeU64(cursor))));
  }

  function publishedAs(version: number, value: Uint8Array | undefined): SignedSnapshot {
    assert(value !== undefined, 'a published version is missing from the outbox');
    return withLines(options.signed(version), linesOf(value));
  }

  async function list(range: KeyRange): Promise<SignedSnapshot[]> {
    const found: SignedSnapshot[] = [];
    for await (const [key, value] of store.range(range)) {
      // Signing is slow, so yield to request handlers.
      if (found.length % SIGNED_AT_A_TIME === 0) await setImmediate();
      const version = versionOf(key);
      found.push(await options.load([version], () => publishedAs(version, value)));
    }
    return found;
  }

  if (cursor !== undefined && options.isLeader()) await options.load([cursor], begin);
  const running = run();

  return {
    notify,
    repeatSoon,
    published: (from: number, limit: number) => list({ from: encodeU64(from), limit }),
    recent: async (from: number) => {
      const newestFirst = await list({ from: encodeU64(from), limit: RECENT_MAX, reverse: true });
      return newestFirst.reverse().map(({ checkpoint }) => checkpoint);
    },
    newest: () => {
      const version = options.version();
      if (cursor !== undefined && cursor <= (version ?? -1)) {
        return publishedAs(cursor, store.get(encodeU64(cursor)));
      }
      if (cursor === undefined && version === undefined) return undefined;
      throw new QedError('busy', 'this node has no published snapshot yet', {
        hint: 'Retry shortly, or use GET /snapshots/latest.',
      });
    },
    check: () => {
      if (cursor !== undefined) checkContinues(cursor, options);
    },
    version: () => cursor,
    close: async () => {
      stop.abort();
      wake();
      await running;
      await store.close();
    },
  };
}

/** The size and root of the last publication in the store of an outbox that is not open. */
export async function lastPublishedHead(store: Store, sizeMax?: number): Promise<TreeHead | undefined> {
  const version = await lastPublished(store, sizeMax);
  if (version === undefined) return undefined;
  return { size: version + 1, root: store.get(encodeU64(version))?.slice(0, DIGEST_BYTES) };
}

async function lastPublished(store: Store, before?: number): Promise<number | undefined> {
  const bound = before === undefined ? {} : { to: encodeU64(before) };
  for await (const [key] of store.range({ ...bound, reverse: true, limit: 1 })) return versionOf(key);
  return undefined;
}

function checkContinues(cursor: number, { store, version, snapshot }: OutboxOptions): void {
  const last = version() ?? -1;
  if (last < cursor) {
    throw new QedError(
      'head-rollback',
      `the log ends at version ${last}, but version ${cursor} was published`,
      {
        hint: 'The data was restored from an older copy. Restore a newer one, or continue with qed recover.',
      },
    );
  }
  const seen = store.get(encodeU64(cursor));
  assert(seen !== undefined, 'the last published version is missing from the outbox');
  if (equalBytes(snapshot(cursor).historyDigest, seen.subarray(0, DIGEST_BYTES))) return;
  throw new QedError(
    'consistency-mismatch',
    `the history at version ${cursor} differs from the published one`,
    {
      hint: 'The data belongs to a different log with the same key. Restore the data that matches the published checkpoint.',
    },
  );
}

const untilNotified = (ms: number): Pause => ({ ms, isUntilNotified: true });
const fixedPause = (ms: number): Pause => ({ ms, isUntilNotified: false });

function linesOf(value: Uint8Array): string {
  return decodeUtf8(value.subarray(DIGEST_BYTES)) ?? '';
}

function versionOf(key: Uint8Array): number {
  const version = readU64(key);
  if (version === undefined)
    throw new QedError('store-corrupt', 'the outbox contains an invalid version key');
  return version;
}
