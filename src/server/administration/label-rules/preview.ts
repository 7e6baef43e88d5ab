// Applies rules to sample records with the evaluator that nodes use.
import { type Hash } from '../../../core/crypto/hash.ts';
import { deriveLabels, unindexedLabel, UNPARSED_LABEL } from '../../../core/protocol/label-rules/derive.ts';
import { type LabelRule } from '../../../core/protocol/label-rules/rule.ts';
import { labelDigest } from '../../../core/protocol/labels.ts';
import { ON_BEHALF_RULE } from './presets.ts';

const SAMPLES = 5;

function labelsOf(hash: Hash, rules: readonly LabelRule[], payload: Uint8Array): string[] {
  const digestOf = (label: string): Uint8Array => labelDigest(hash, label, undefined);
  return deriveLabels({ rules, payload, given: [] }, digestOf).map(({ name }) => name);
}

export async function previewRules(
  hash: Hash,
  rules: readonly LabelRule[],
  payloads: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
) {
  // Rules may share a name, so each is evaluated alone.
  const alone = rules.map((rule) => [rule]);
  const counts = rules.map((rule) => ({ ...rule, matched: 0, unindexed: 0 }));
  const samples: string[][] = [];
  let records = 0;
  let unparsed = 0;
  for await (const payload of payloads) {
    if (records++ < SAMPLES) samples.push(labelsOf(hash, rules, payload));
    for (const [i, count] of counts.entries()) {
      const [label] = labelsOf(hash, alone[i]!, payload);
      if (label === UNPARSED_LABEL) {
        unparsed += 1;
        break;
      }
      if (label === unindexedLabel(count.name)) count.unindexed += 1;
      else if (label !== undefined) count.matched += 1;
    }
  }
  const warnings = counts.flatMap(({ name, pointer, matched, unindexed }) => {
    if (unindexed > 0)
      return `${name}=${pointer} yields too many values or an unreadable date in ${unindexed} of ${records} records`;
    // Most samples have no impersonation, and its rule must be in force before the first one.
    return matched === 0 && pointer !== ON_BEHALF_RULE.pointer ? `${name}=${pointer} matches nothing` : [];
  });
  if (unparsed > 0) warnings.push(`${unparsed} of ${records} records are not JSON`);
  return { records, unparsed, rules: counts, samples, warnings };
}
