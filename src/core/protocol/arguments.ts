// Validates the digests and versions that callers pass to provers and verifiers.
import { QedError } from '../base/errors.ts';
import { DIGEST_BYTES } from '../crypto/hash.ts';
import { checkPosition } from '../trees/history/position.ts';

export function checkDigest(eventDigest: Uint8Array): void {
  if (eventDigest.length === DIGEST_BYTES) return;
  throw new QedError('digest-malformed', `an event digest has 32 bytes, not ${eventDigest.length}`);
}

export function checkVersion(version: number): void {
  checkPosition('version', version);
}
