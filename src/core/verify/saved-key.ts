// A saved position, such as a cursor, names the key that its versions refer to, because a recovery
// assigns the versions after its cut again, under a new key.
import { usage } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { listedKey, pastOf } from './head.ts';
import { type TreeHead, type TrustRoot } from './trust.ts';

/** The standby key if it signed this verified head, or else the `log` key. */
export function liveKey({ log, next }: TrustRoot, head: unknown): Verifier {
  const isStandby = next && String(fieldOf(head, 'checkpoint')).startsWith(`${next.name}\n`);
  return isStandby ? next : log;
}

/** Where a recovery ended the key that `owner` was saved under. Undefined for a current key. */
export function cutOf(trust: TrustRoot, vkey: string, owner: string): TreeHead | undefined {
  const key = listedKey(trust, vkey);
  if (key) return pastOf(trust, { origin: key.name });
  throw usage(`${owner} belongs to a different log: ${vkey}`, {
    hint: 'If the log was recovered, pass its new trust file with --trust. Otherwise start with a new file.',
  });
}
