// Validates a request before it is queued, so that it cannot fail the others in its record.
import { entryCountOf, requestBytes, type AppendRequest, requestViolation } from '../../state/record.ts';
import { QedError } from '../../../core/base/errors.ts';
import { RECORD_LIMITS } from './request-queue.ts';
import { REQUEST_LABELS_MAX } from '../../../core/protocol/limits.ts';
import { labelCountOf } from '../../state/request-codec.ts';

export function checkRequest(request: AppendRequest): void {
  const events = entryCountOf(request);
  const labels = labelCountOf(request);
  const { eventsMax, bytesMax } = RECORD_LIMITS;
  if (events > eventsMax || labels > REQUEST_LABELS_MAX) {
    throw new QedError(
      'batch-too-large',
      `the request has ${events} events and ${labels} labels; the limits are ${eventsMax} and ${REQUEST_LABELS_MAX}`,
      { hint: 'Send fewer events at once.' },
    );
  }
  const bytes = requestBytes(request);
  if (bytes > bytesMax) {
    throw new QedError(
      'body-too-large',
      `the payloads and digests total ${bytes} bytes; the limit is ${bytesMax}`,
      { hint: 'Send fewer events at once.' },
    );
  }
  const violation = requestViolation(request);
  if (violation !== undefined) throw new QedError('bad-request', violation);
}
