// Sampled coverage (--sample): verifies consistency proofs between tree heads and probes random
// events, using a few kilobytes per minute. Skips heads under load.
//
// Detects rewritten history and split views. Detects an invalid hyper tree only if a probe happens
// to hit an affected event.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { parseList, verifyList } from '../../src/protocol/proofs/list-proof.ts';
import { QedError } from '../../src/base/errors.ts';
import { type Evidence } from '../../src/verify/evidence/evidence.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { type Store } from '../../src/storage/store.ts';
import { forkAlert, splitViewAlert } from '../runtime/snapshots/fork-alert.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { saveVerifiedHead, readVerifiedHead } from '../runtime/snapshots/verified-head.ts';
import { type Coverage, type Picked } from './coverage.ts';
import { isConclusive, type ConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';

export interface SampleOptions extends Omit<WatchContext, 'conditions'> {
  readonly client: LogClient;
  readonly prove: ConsistencyCheck;
  readonly state: Store;
  readonly below: (below: number) => number;
  /** Submits the snapshot that proves a picked event for a comparison. */
  readonly onSigned: (signed: SignedSnapshot) => void;
  /** Time between two proofs. */
  readonly restMs?: number;
}

const REST_MS = 1_000;

export function openSampledCoverage(options: SampleOptions): Coverage {
  const { log, client, prove, state, primitives, now, restMs = REST_MS } = options;
  let head = readVerifiedHead(state, log, primitives);
  let comparedAt = -Infinity;
  /** Kept until the log proves its entry, so that the log cannot choose what is probed. */
  let drawn: number | undefined;

  /** Undefined if the snapshot and the head belong to one history. */
  async function join(signed: SignedSnapshot): Promise<Evidence | undefined> {
    const evidence = head && (await prove(head, signed));
    if (evidence !== undefined) options.raise(forkAlert(log, evidence, [signed.snapshot.version]));
    return evidence;
  }

  async function pick(): Promise<Picked | undefined> {
    if (head === undefined) return undefined;
    const asOf = head.snapshot.version;
    const version = (drawn ??= options.below(asOf + 1));
    const json = await client.entry(version);
    const query = { from: version, limit: 1, detail: 'entries' } as const;
    const [entry] = verifyList(json, query, { log }, primitives).entries;
    options.onSigned(parseList(json).signedSnapshot);
    if (!entry) {
      client.failover();
      throw new QedError('version-unknown', `the node has not reached version ${version}`);
    }
    drawn = undefined;
    return { eventDigest: entry.eventDigest, version, asOf, isFirst: false };
  }

  return {
    get size() {
      return head === undefined ? 0 : head.snapshot.version + 1;
    },
    get head() {
      return head;
    },
    isFull: false,
    rootAt: () => undefined,
    restMs,
    async compare(signed, isRetry) {
      // The head's version needs no request, so it is not rate-limited.
      if (signed.snapshot.version !== head?.snapshot.version) {
        if (!isRetry && now() - comparedAt < restMs) return true;
        comparedAt = now();
      }
      const evidence = await join(signed);
      return evidence === undefined || isConclusive(evidence);
    },
    observe({ size, root, note }) {
      if (head?.snapshot.version !== size - 1 || equalBytes(head.snapshot.historyDigest, root)) return;
      options.raise(splitViewAlert(log, size - 1, head.checkpoint, note));
    },
    async advance(target) {
      if ((await join(target)) !== undefined) return 'refused';
      await saveVerifiedHead(state, target);
      head = target;
      return 'grown';
    },
    pick,
    stats: () => ({ coverage: 'sample' }),
    close: () => Promise.resolve(),
  };
}
