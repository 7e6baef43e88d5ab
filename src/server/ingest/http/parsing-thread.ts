// The thread that validates and hashes the events of large bulk requests.
import { QedError } from '../../../core/base/errors.ts';
import { serve } from '../../../core/base/workers.ts';
import { encodeEvents } from '../../state/request-codec.ts';
import { readBulkBody, type BulkBody, type ParsedBulk } from './append-bodies.ts';

serve((body: BulkBody): ParsedBulk => {
  try {
    return { encoded: encodeEvents(readBulkBody(body)) };
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    return { refusal: { code: error.code, message: error.message, hint: error.hint } };
  }
});
