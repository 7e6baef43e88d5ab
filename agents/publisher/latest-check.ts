// The list of published snapshots is unsigned, so an empty page does not show that the publisher is
// up to date. The journal must therefore reach every head that the log serves. An omission before
// that head cannot be detected, because a log does not publish every batch.
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { checkSignedSnapshot, type Primitives } from '../../src/protocol/proofs/verify.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { ROTATION_MS, type Conditions } from '../runtime/alerts/conditions.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { type Journal } from '../runtime/snapshots/journal.ts';

export interface LatestCheckOptions extends Pick<LogClient, 'latest'> {
  readonly log: Verifier;
  readonly journal: Pick<Journal, 'versionLast'>;
  readonly primitives: Primitives;
  readonly conditions: Pick<Conditions, 'set'>;
}

/** Several polls of the list, and time for witnesses to cosign. */
const UNLISTED_MS = 60_000;

/** The returned function must be called regularly. */
export function createLatestCheck({ log, journal, latest, primitives, conditions }: LatestCheckOptions) {
  /** Kept until the journal reaches it, so that a later response cannot withdraw it. */
  let target = -1;
  return async (): Promise<void> => {
    let served = -1;
    try {
      const signed = await latest();
      if (signed) served = checkSignedSnapshot(signed, { log }, primitives).snapshot.version;
      conditions.set('outage', 'log');
    } catch (error) {
      const code = error instanceof QedError ? error.code : 'bug';
      const message = `cannot verify the latest snapshot of ${log.name}: ${reasonOf(error)}`;
      conditions.set('outage', 'log', { code, message }, ROTATION_MS);
    }
    if (journal.versionLast >= target) {
      conditions.set('stale', 'head');
      target = served;
    }
    const message = `${log.name} has signed version ${target}, but has not published it`;
    if (journal.versionLast < target) conditions.set('stale', 'head', { message }, UNLISTED_MS);
  };
}
