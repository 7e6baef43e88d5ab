// Detects signed checkpoints that the local log does not contain. A rolled-back data directory
// looks intact, so a node queries external sources before it first signs, and keeps checking the
// checkpoints that it receives.
//
// Evidence is a checkpoint signed by the signing key that conflicts with the local log or is ahead
// of it. Being ahead counts only after the node has caught up with its cluster. On such evidence
// the node stops serving.
import { setMaxListeners } from 'node:events';
import { sleep } from '../../../core/base/sleep.ts';
import { openCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { withTimeout, waitAtMost } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type HealthWatch } from '../health.ts';
import { type Logger } from '../../../core/base/logger.ts';
import { ONE_KEY, relateToTree, type Relation } from '../../../core/verify/relate.ts';

/** A reportedly signed tree size, with its root if available. */
export interface TreeHead {
  readonly size: number;
  readonly root: Uint8Array | undefined;
}

export interface LocalTree {
  readonly size: number;
  /** The history digest at any size from 1 to the current one. Rejects if it is unavailable. */
  readonly rootAt: (size: number) => Promise<Uint8Array>;
}

/** A report without a root, such as the size that a witness has, can only be ahead of the tree. */
export async function relationOf({ size, root }: TreeHead, held: LocalTree): Promise<Relation['kind']> {
  if (!root) return size > held.size ? 'shorter' : 'extends';
  return (await relateToTree(ONE_KEY, { size, root }, { size: held.size }, held)).kind;
}

/** An external source that may have a newer checkpoint. */
export interface CheckpointSource {
  readonly name: string;
  /** Resolves once the source's checkpoint is fetched and checked. Rejects if it is unreachable. */
  readonly query: (signal: AbortSignal) => Promise<unknown>;
}

export interface QueryProgress {
  readonly sources: number;
  readonly responded: number;
  readonly waitedMs: number;
}

/**
 * Timeouts for unresponsive sources, so that one cannot block the log indefinitely. Longer if none
 * has responded, so that cutting one connection is not enough for an attacker to skip the check.
 */
export const TIMEOUT_MS = { someResponded: 5_000, noneResponded: 30_000 } as const;

export function maySign({ sources, responded, waitedMs }: QueryProgress): boolean {
  if (responded === sources) return true;
  return waitedMs >= (responded > 0 ? TIMEOUT_MS.someResponded : TIMEOUT_MS.noneResponded);
}

export interface ForkGuardOptions {
  readonly log: Verifier;
  readonly held: () => LocalTree;
  /** Resolves when everything that is committed is applied here. */
  readonly linearize: (signal: AbortSignal) => Promise<void>;
  readonly watch: Pick<HealthWatch, 'hold' | 'reportCorruption'>;
  readonly logger: Logger;
}

export interface ForkGuard {
  /**
   * Resolves with true if the local log contains the checkpoint; otherwise stops the node. Rejects
   * if the log has not signed it or the check cannot run now.
   */
  readonly checkCheckpoint: (checkpoint: string, from: string) => Promise<boolean>;
  /**
   * Like `checkCheckpoint`, for an unsigned report from a trusted source: a tree size, or `other`
   * for a different history.
   */
  readonly checkReport: (seen: number | 'other', from: string) => Promise<void>;
  /** Blocks signing and appends until the sources respond or time out (see `maySign`). */
  readonly querySources: (sources: readonly CheckpointSource[]) => Promise<void>;
  readonly close: () => void;
}

const POLL_MS = 100;
const RETRY_MS = 1_000;
const REQUEST_TIMEOUT_MS = 5_000;

export function createForkGuard({ log, held, linearize, watch, logger }: ForkGuardOptions): ForkGuard {
  const stop = new AbortController();
  // Many checks can be pending while a starting node catches up.
  setMaxListeners(0, stop.signal);
  let isFound = false;

  function note(seen: number | 'other', from: string): void {
    isFound = true;
    watch.reportCorruption(rollback(seen, from, held().size));
  }

  /** Catches up before reporting a conflict, because the node may only be lagging. */
  async function classify(head: TreeHead): Promise<Relation['kind']> {
    if ((await relationOf(head, held())) === 'extends') return 'extends';
    await withTimeout(REQUEST_TIMEOUT_MS, stop.signal, linearize);
    return relationOf(head, held());
  }

  async function retryUntilResponse({ query }: CheckpointSource): Promise<void> {
    while (!stop.signal.aborted) {
      try {
        await withTimeout(REQUEST_TIMEOUT_MS, stop.signal, query);
        return;
      } catch {
        await sleep(RETRY_MS, stop.signal);
      }
    }
  }

  return {
    checkCheckpoint: async (checkpoint: string, from: string): Promise<boolean> => {
      const head = openCheckpoint(checkpoint, log, nativeVerify);
      const relation = await classify(head);
      if (isFound || relation === 'extends') return relation === 'extends';
      logger.error({ checkpoint }, `${from} has a signed checkpoint that is not in this node's history`);
      note(relation === 'shorter' ? head.size : 'other', from);
      return false;
    },
    checkReport: async (seen: number | 'other', from: string) => {
      const isOurs = seen !== 'other' && (await classify({ size: seen, root: undefined })) === 'extends';
      if (!isOurs) note(seen, from);
    },
    querySources: async (sources: readonly CheckpointSource[]) => {
      if (sources.length === 0) return;
      const pending = new Set(sources.map(({ name }) => name));
      const release = watch.hold(waitingFor([...pending]));
      const from = performance.now();
      const queries = Promise.all(
        sources.map((one) => retryUntilResponse(one).then(() => pending.delete(one.name))),
      );
      const progress = () => ({
        sources: sources.length,
        responded: sources.length - pending.size,
        waitedMs: performance.now() - from,
      });
      while (!maySign(progress()) && !stop.signal.aborted) await waitAtMost(POLL_MS, queries);
      release();
      if (pending.size > 0 && !stop.signal.aborted)
        logger.warn(`signing without the latest checkpoint from ${[...pending].join(', ')}; retrying`);
    },
    close: () => stop.abort(),
  };
}

function waitingFor(names: readonly string[]): QedError {
  const some = TIMEOUT_MS.someResponded / 1000;
  const none = TIMEOUT_MS.noneResponded / 1000;
  return new QedError(
    'busy',
    `cannot sign yet: waiting for the latest checkpoint from ${names.join(', ')} (rollback check, at most ${none} s)`,
    {
      hint:
        'Retry shortly. An auditor that is behind cannot cosign until a node serves it again. ' +
        `With a second source, such as --archive, the wait is at most ${some} s.`,
    },
  );
}

function rollback(seen: number | 'other', from: string, size: number): QedError {
  const what = seen === 'other' ? 'a conflicting history' : `${seen} events, but the local log has ${size}`;
  return new QedError('head-rollback', `${from} reports that the signing key has signed ${what}`, {
    hint:
      'The data was rolled back or is corrupt, or another server uses the key. Restore the newest copy, or fetch it from a peer ' +
      '(qed rebuild). If a node that was started without --join-addr has written the archive, a rebuild does not help: see "A stray node has written the archive" ' +
      'in docs/guides/cluster.md. Otherwise continue under a new signing key with qed recover.',
  });
}
