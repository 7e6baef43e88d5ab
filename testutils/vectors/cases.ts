// What the vectors built from the reference log share. Expected results are stated by hand, never
// taken from a verifier.
import { type ErrorCode } from '../../src/core/base/errors.ts';
import { ReferenceLog, SECRET, SEED, START, tenantKey } from '../reference/log.ts';

export type Outcome = ErrorCode | null;

export const NOW = START + 60_000;
export const { vkey: VKEY } = new ReferenceLog().signer;
export const OTHER_DIGEST = 'ab'.repeat(32);

export const caseOf = (why: string, code: Outcome) => ({ why, holds: code === null, code });
export const tenantJson = (name?: string) => (name ? { name, key: tenantKey(name) } : undefined);

/** Label `a` is on versions 1, 3, 4, 6 and 8, and on 5 and 9 of the tenant acme. */
export function sampleLog(): ReferenceLog {
  const log = new ReferenceLog();
  log.append([{ payload: JSON.stringify({ salt: SEED, secret: SECRET }) }], { kind: 7 });
  const events = [
    { labels: ['a'] },
    { labels: ['b'], stored: false },
    { labels: ['a', 'b'] },
    { labels: ['a'], derived: ['user:é'] },
    { labels: ['a'], tenant: 'acme' },
    { labels: ['a'] },
    { lifetime: 1000 },
    { labels: ['b', 'a'] },
    { labels: ['a'], tenant: 'acme' },
  ];
  events.forEach((event, i) => log.append([{ payload: `event ${i + 1}`, ...event }], { writer: 'app' }));
  log.rows[7]!.isDeleted = true;
  log.erase(6);
  log.erase(9, 'acme');
  return log;
}
