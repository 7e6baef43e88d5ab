// Detects entries dated before a time at which the log did not contain them. Backdating shortens
// payload lifetimes and the delay of a lower minimum age, and a later replay cannot detect it.
//
// Reads are linearizable, because a lagging node lacks entries that are correctly dated.
import { SKEW_MS } from '../../src/core/protocol/limits.ts';
import { parseList, verifyList } from '../../src/core/protocol/proofs/list-proof.ts';
import { type SignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../src/core/protocol/proofs/verify.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type LinearizableReads } from '../runtime/log/log-client.ts';
import { type WatchContext } from '../runtime/log/watch-context.ts';
import { type RunCheck } from './checks.ts';

export interface BackdatingOptions extends Pick<WatchContext, 'log' | 'primitives' | 'raise'> {
  readonly reads: LinearizableReads;
  readonly offer: (signed: SignedSnapshot) => void;
  /** The highest signed version from any source, or -1. */
  readonly newest: () => number;
  readonly wallClock: () => number;
}

/** At `time`, the log had at most `size` entries. */
interface Observation {
  readonly size: number;
  readonly time: number;
}

/** Each call checks the entries appended since the last successful call. */
export function createBackdatingCheck(options: BackdatingOptions): RunCheck {
  const { log, primitives, reads, offer, raise, wallClock } = options;
  let observed: Observation | undefined;

  /** Entry times never decrease, so the first new entry is the oldest. */
  async function checkFirstAfter({ size, time }: Observation): Promise<void> {
    const json = await reads.entry(size);
    const query = { from: size, limit: 1, detail: 'entries', now: time } as const;
    const [entry] = verifyList(json, query, { log }, primitives).entries;
    if (!entry) throw new QedError('version-unknown', `the node has not reached version ${size}`);
    // Otherwise the log could prove a correct time on a fork.
    offer(parseList(json).signedSnapshot);
    if (entry.time >= time - SKEW_MS) return;
    const message = `${log.name} dated version ${size} ${new Date(entry.time).toISOString()}, but did not contain it at ${new Date(time).toISOString()}; the entry is backdated or a clock is wrong`;
    raise({ kind: 'inconsistent', subject: 'timestamps', code: 'entry-backdated', message });
  }

  return async () => {
    // Read before the request, so that a slow response cannot cause an alert.
    const time = wallClock();
    const knownSize = options.newest() + 1;
    const latest = await reads.latest();
    if (latest) {
      checkSignedSnapshot(latest, { log }, primitives);
      // Otherwise a larger fork would end these checks unnoticed.
      offer(latest);
    }
    const size = (latest?.snapshot.version ?? -1) + 1;
    // The log could hide its growth from these reads only.
    if (observed && Math.max(size, knownSize) > observed.size) await checkFirstAfter(observed);
    observed = { size, time };
    return true;
  };
}
