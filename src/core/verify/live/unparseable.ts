// Only a contradiction stops a daemon. An unparseable response, such as a proxy's maintenance
// notice, states nothing about the log, so a daemon treats it as a lost one.
import { hasCode, QedError } from '../../base/errors.ts';

/** Gives the error for an unparseable response the code of an outage. Other errors stay. */
export function unparseableAs(code: 'server-failed' | 'outcome-unknown', error: QedError): QedError {
  if (!hasCode(error, 'proof-malformed', 'note-malformed')) return error;
  return new QedError(code, `invalid response from the log: ${error.message}`, {
    hint: 'If this lasts, check the endpoint and any proxy in front of the log.',
    cause: error,
  });
}
