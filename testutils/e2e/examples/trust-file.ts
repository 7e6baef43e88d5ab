// The trust file of a log in production, which also lists a standby key.
import { generateKeyPairSync } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createLogSigner } from '../../../src/core/crypto/signer.ts';

/** Returns the path of the new file. */
export function writeTrustFile(directory: string, vkey: string): string {
  const standby = createLogSigner('example.org/standby', generateKeyPairSync('ed25519').privateKey);
  const path = join(directory, 'trust.txt');
  writeFileSync(path, `log ${vkey}\nnext ${standby.vkey}\nquorum none\n`);
  return path;
}
