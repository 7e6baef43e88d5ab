// The HTTP header in which a writer names the origin that it expects. A log with another origin,
// whose receipt the writer could not verify, then appends nothing.
import { QedError } from '../base/errors.ts';

export const ORIGIN_HEADER = 'qed-origin';

export function originHeader(origin: string): Readonly<Record<string, string>> {
  return { [ORIGIN_HEADER]: encodeURIComponent(origin) };
}

/**
 * Throws unless the header names this origin. Decodes it first, because encoders differ in which
 * characters they escape.
 */
export function checkOriginHeader(value: string, origin: string): void {
  if (decode(value) === origin) return;
  throw new QedError('trust-outdated', `the request is for another origin than ${origin}`, {
    hint: 'Check the endpoint. If the log has changed its signing key, get the new trust file from its operator.',
  });
}

function decode(value: string): string {
  try {
    return decodeURIComponent(value);
  } catch (cause) {
    throw new QedError('bad-request', 'the Qed-Origin header must be percent-encoded UTF-8', { cause });
  }
}
