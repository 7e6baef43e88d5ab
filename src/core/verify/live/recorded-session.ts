// Gives one call its own record of what it reads. No chain can be read without such a record.
import { ProofRecord } from '../proof-record.ts';
import { createHoldReader } from './holds.ts';
import { type RecordedSession, type VerifierSession } from './session.ts';

/**
 * Returns a session with a new record. Pass it to `conclude`, which derives from the record what
 * the verdict relies on.
 */
export function withRecord<S extends VerifierSession>(session: S): S & RecordedSession {
  const recorded: S & RecordedSession = {
    ...session,
    record: new ProofRecord(),
    // A token for one label may not read retention policies.
    holds: session.token?.label === undefined ? createHoldReader(() => recorded) : undefined,
  };
  return recorded;
}
