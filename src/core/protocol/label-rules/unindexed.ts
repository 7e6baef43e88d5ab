// Tells from an event's header which label rules could not index the event.
import { equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { type Header } from '../header.ts';
import { labelDigest } from '../labels.ts';
import { type TenantKey } from '../tenant.ts';
import { unindexedLabel, UNPARSED_LABEL } from './derive.ts';

/**
 * The request header with which an append also returns `unindexed`, the rules that could not index
 * its events.
 */
export const REPORT_UNINDEXED_HEADER = 'qed-report-unindexed';

/**
 * Returns those of the rule names that could not index the event, which is all of them if it is
 * unparsed. The caller supplies the names, because a header has only digests.
 */
export function unindexedAmong(
  hash: Hash,
  ruleNames: readonly string[],
  { derived }: Header,
  tenant: TenantKey | undefined,
): string[] {
  function carries(label: string): boolean {
    const digest = labelDigest(hash, label, tenant);
    return derived.some((link) => equalBytes(link.labelDigest, digest));
  }
  const names = [...new Set(ruleNames)];
  if (names.length === 0 || carries(UNPARSED_LABEL)) return names;
  return names.filter((name) => carries(unindexedLabel(name)));
}
