// The signed form of an agent's alert: a note whose text is this header and one line of JSON.
import { type Verify } from '../crypto/ed25519.ts';
import { openNote } from '../crypto/note.ts';
import { parseVkey } from '../crypto/vkey.ts';

export const alertText = (alert: unknown): string => `qed alert v1\n${JSON.stringify(alert)}\n`;

/** True if `note` is exactly this alert, signed with `vkey`. Accepts unvalidated input. */
export function isAlertSigned(alert: unknown, note: unknown, vkey: string, verify: Verify): boolean {
  try {
    return typeof note === 'string' && openNote(note, [parseVkey(vkey)], verify).text === alertText(alert);
  } catch {
    return false;
  }
}
