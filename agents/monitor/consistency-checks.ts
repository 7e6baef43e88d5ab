// Checks every signed snapshot for consistency and reports conflicts. Snapshots without a proof are
// stored and retried, because the log may be withholding it.
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { isCurrent } from '../../src/protocol/proofs/verify.ts';
import { concat, encodeHex, encodeU64, encodeUtf8 } from '../../src/crypto/encoding.ts';
import { formatLine, parseLine } from '../../src/gossip/snapshots.ts';
import { type Store } from '../../src/storage/store.ts';
import { trackDrops } from '../runtime/alerts/conditions.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { classifyFailure } from '../runtime/log/log-client.ts';
import { textOf } from '../runtime/snapshots/snapshot-index.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { forkAlert } from '../runtime/snapshots/fork-alert.ts';
import { type VerifiedHistory } from './verified-history.ts';
import { type SizeWatermarks } from './size-watermarks.ts';

export interface ConsistencyCheckerOptions extends WatchContext {
  readonly history: VerifiedHistory;
  readonly state: Store;
  readonly watermarks: SizeWatermarks;
  readonly maxOutageMs: number;
}

export interface ConsistencyChecker {
  /** Verifies a snapshot. Rejects if no node is reachable, so that the caller retries. */
  readonly verify: (signed: SignedSnapshot) => Promise<void>;
  /** Best-effort variant for snapshots that will be seen again. Ignores remote failures. */
  readonly tryVerify: (signed: SignedSnapshot) => Promise<void>;
  /** Queues the snapshots that an earlier run left unproven. */
  readonly resume: () => Promise<void>;
  readonly retry: () => Promise<void>;
  readonly unproven: () => number;
  /** Reports snapshots that were discarded without verification. */
  readonly drop: (count: number) => void;
  readonly dropped: () => number;
}

const UNPROVEN_MAX = 1_024;
const UNPROVEN = 0x75; // u

/** Includes the root, so that a proof for one snapshot does not settle a fork of its version. */
function keyOf({ snapshot }: SignedSnapshot): Uint8Array {
  return concat(Uint8Array.of(UNPROVEN), encodeU64(snapshot.version), snapshot.historyDigest);
}

export function openConsistencyChecker(options: ConsistencyCheckerOptions): ConsistencyChecker {
  const { log, history, state, raise, conditions, watermarks, now } = options;
  const unproven = new Map<string, SignedSnapshot>();
  const drops = trackDrops(conditions, now);

  async function keep(signed: SignedSnapshot): Promise<void> {
    const key = keyOf(signed);
    if (unproven.has(encodeHex(key))) return;
    if (unproven.size >= UNPROVEN_MAX) {
      drops.add(1);
      return;
    }
    unproven.set(encodeHex(key), signed);
    await state.write([{ type: 'put', key, value: encodeUtf8(formatLine(signed)) }]);
  }

  async function settle(signed: SignedSnapshot): Promise<void> {
    const key = keyOf(signed);
    if (unproven.delete(encodeHex(key))) await state.write([{ type: 'del', key }]);
  }

  /** A snapshot of a key that was retired meanwhile must not become the head. */
  function hasCurrentKey(signed: SignedSnapshot): boolean {
    try {
      return isCurrent(signed, log, options.primitives);
    } catch (error) {
      classifyFailure(error);
      return false;
    }
  }

  async function verify(signed: SignedSnapshot): Promise<void> {
    const { version } = signed.snapshot;
    const result = await history.verify(signed);
    if (result.kind === 'contradicts') {
      raise(forkAlert(log, result.evidence, [result.known.snapshot.version, version]));
      return settle(signed);
    }
    // The size is signed, so it needs no proof.
    watermarks.record(version + 1);
    if (result.kind === 'unproven') {
      // Tracked even though the caller retries, so that a proof that never arrives raises an alert.
      await keep(signed);
      if (result.error.kind === 'unavailable') throw result.error;
      return;
    }
    await settle(signed);
    for (const url of result.faultyNodes) raise(invalidProofAlert(url));
  }

  async function tryVerify(signed: SignedSnapshot): Promise<void> {
    // Missing responses are reported elsewhere.
    await verify(signed).catch(classifyFailure);
  }

  return {
    verify,
    tryVerify,
    async resume() {
      const range = { from: Uint8Array.of(UNPROVEN), to: Uint8Array.of(UNPROVEN + 1) };
      for await (const [key, value] of state.range(range)) {
        const signed = parseLine(textOf(value));
        if (hasCurrentKey(signed)) unproven.set(encodeHex(key), signed);
        else await state.write([{ type: 'del', key }]);
      }
    },
    async retry() {
      drops.watch();
      for (const signed of [...unproven.values()]) await tryVerify(signed);
      const [first] = unproven.values();
      const message = `${log.name} signed version ${first?.snapshot.version ?? -1}, but no node proves its consistency with version ${history.head?.snapshot.version ?? -1}`;
      conditions.set('outage', 'proofs', first && { message, code: 'version-unknown' }, options.maxOutageMs);
    },
    unproven: () => unproven.size,
    drop: drops.add,
    dropped: drops.total,
  };
}

function invalidProofAlert(url: string): AlertInput {
  return {
    kind: 'inconsistent',
    subject: `proofs of ${url}`,
    code: 'consistency-mismatch',
    message: `${url} returned an invalid proof, while another node returned a valid one`,
  };
}
