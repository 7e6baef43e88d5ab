// The list of published snapshots is unsigned, so an empty page does not show that the publisher is
// up to date. The journal must therefore reach every head that the log serves. An omission before
// that head cannot be detected, because a log does not publish every batch. The list
// is read only after the journal's head, so it shows neither a rollback nor a fork of equal size.
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives } from '../../src/protocol/proofs/verify.ts';
import { contradict, Recent } from '../../src/protocol/snapshot-conflicts.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { ROLLBACK_MS, type Conditions } from '../runtime/alerts/conditions.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type Readiness } from '../runtime/readiness.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';
import { type Contradiction } from '../runtime/snapshots/snapshot-index.ts';

export interface LatestCheckOptions extends Pick<LogClient, 'latest' | 'failover'> {
  readonly log: Verifier;
  readonly journal: Pick<Journal, 'versionLast' | 'line'>;
  readonly primitives: Primitives;
  readonly conditions: Pick<Conditions, 'set'>;
  readonly readiness: Readiness;
  /** Called when the journal has caught up with a head that the log serves. */
  readonly onCurrent: () => void;
  readonly onContradiction: (found: Contradiction) => void;
}

/** Time without a valid head before an outage is reported. */
const OUTAGE_MS = 15_000;
/** Several polls of the list, and time for witnesses to cosign. */
const UNLISTED_MS = 60_000;
/** More than the polls within `UNLISTED_MS`. */
const HEADS_MAX = 256;

/** The returned function must be called regularly. */
export function createLatestCheck(options: LatestCheckOptions) {
  const { log, journal, latest, failover, primitives, conditions, onContradiction } = options;
  // A success dates from when its head was served, and the next one can take as long again.
  const check = options.readiness.declare('log', 2 * UNLISTED_MS);
  /** Kept until the journal reaches it, so that a later response cannot withdraw it. */
  let target = -1;
  /** Kept until the log reaches it, so that a node that is always slightly behind is accepted. */
  let expected = journal.versionLast;
  /** Served heads that await a snapshot of their version in the journal. */
  const heads = new Recent<SignedSnapshot>(HEADS_MAX);

  function remember(other: SignedSnapshot): void {
    const known = heads.get(other.snapshot.version);
    if (known === undefined) heads.set(other.snapshot.version, other);
    else if (contradict(known, other)) onContradiction({ known, other });
  }

  function compareWithJournal(): void {
    for (const [version, other] of heads) {
      const line = journal.line(version);
      if (line === undefined) continue;
      heads.delete(version);
      const known = parseLine(line);
      if (contradict(known, other)) onContradiction({ known, other });
    }
  }

  function watchRollback(served: number): void {
    if (served >= expected) {
      expected = Math.max(served, journal.versionLast);
      conditions.set('stale', 'log');
      return;
    }
    failover();
    const message = `${log.name} serves ${served + 1} entries, but has signed ${expected + 1}`;
    conditions.set('stale', 'log', { code: 'head-rollback', message }, ROLLBACK_MS);
  }

  return async (): Promise<void> => {
    let served = -1;
    try {
      const signed = await latest();
      if (signed) {
        served = checkSignedSnapshot(signed, { log }, primitives).snapshot.version;
        remember(signed);
      }
      watchRollback(served);
      conditions.set('outage', 'log');
    } catch (error) {
      const code = error instanceof QedError ? error.code : 'bug';
      const message = `cannot verify the latest snapshot of ${log.name}: ${reasonOf(error)}`;
      conditions.set('outage', 'log', { code, message }, OUTAGE_MS);
    }
    compareWithJournal();
    const versions = [served, journal.versionLast];
    if (served >= 0 && check.progress(Math.min(...versions), Math.max(...versions))) options.onCurrent();
    if (journal.versionLast >= target) {
      conditions.set('stale', 'head');
      target = served;
    }
    const message = `${log.name} has signed version ${target}, but has not published it`;
    if (journal.versionLast < target) conditions.set('stale', 'head', { message }, UNLISTED_MS);
  };
}
