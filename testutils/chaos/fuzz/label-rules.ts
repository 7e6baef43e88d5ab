// Compares the label rule evaluator with its reference on generated and corrupted payloads.
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { deriveLabels } from '../../../src/core/protocol/label-rules/derive.ts';
import { RULE_TYPES, type LabelRule } from '../../../src/core/protocol/label-rules/rule.ts';
import { labelDigest } from '../../../src/core/protocol/labels.ts';
import { type Random } from '../../fixtures/random.ts';
import { referenceLabels } from '../../reference/label-rules.ts';

const NAMES = String.raw`a a a b \u0061 * 0 a\/b ~1 é \ud800`.split(' ');
const TOKENS = ['a', 'a', 'b', '*', '*', '0', '1', '01', 'a~1b', '~01', 'é', '\ufffd', ''];
const SCALARS =
  String.raw`true false null 0 -0 1.50 1E+400 2e-1 12345678901234567890 "" "é€😀" "\ud83d\ude00\udc00" "\n\"\\"`.split(
    ' ',
  );
const BYTES = [
  ...Buffer.from('"\\,:[]{}0-.eu \n\f\0'),
  0x7f,
  0x80,
  0x90,
  0xa0,
  0xc1,
  0xe0,
  0xed,
  0xf0,
  0xf4,
  0xf5,
];
const DATE_PARTS = [
  '0000 0099 1900 2024 9999',
  '-01-01 -02-29 -12-31 -04-31 -13-01',
  'T00:00 t23:59 T24:00',
  ':00 :60.5 :61',
  'Z z +00:01 -23:59 +24:00',
];

function randomJson(random: Random, depth: number): string {
  const list = (item: () => string) =>
    Array.from({ length: random.below(5) }, item).join(random.pick([',', ' ,\r\n\t']));
  const kind = depth === 0 ? 3 + random.below(4) : random.below(depth > 2 ? 3 : 7);
  if (kind === 0) return `"${DATE_PARTS.map((part) => random.pick(part.split(' '))).join('')}"`;
  if (kind < 3)
    return random.chance(0.9)
      ? random.pick(SCALARS)
      : `[${Array.from({ length: 15 + random.below(3) }, (_, i) => i).join()}]`;
  if (kind < 5) return `[${list(() => randomJson(random, depth + 1))}]`;
  return `{${list(() => `"${random.pick(NAMES)}" : ${randomJson(random, depth + 1)}`)}}`;
}

export function derivedNames(
  rules: readonly LabelRule[],
  payload: Uint8Array | undefined,
  given: readonly string[] = [],
  range?: number,
): string[] {
  const digestOf = (label: string) => labelDigest(nativeHash, label, undefined);
  return deriveLabels({ rules, payload, given: given.map(digestOf), range }, digestOf).map(
    ({ name }) => name,
  );
}

/** Returns the labels of one random input, or throws if the two evaluators differ. */
export function fuzzLabelRules(random: Random): readonly string[] {
  const rules = Array.from({ length: 1 + random.below(15) }, () => ({
    name: random.pick(['x', 'y', 'z']),
    pointer: Array.from({ length: random.below(4) }, () => `/${random.pick(TOKENS)}`).join(''),
    type: random.pick(RULE_TYPES),
  }));
  const bytes = [...Buffer.from(randomJson(random, 0))];
  while (random.chance(0.4))
    bytes.splice(
      random.below(bytes.length + 1),
      random.below(2),
      ...(random.chance(0.8) ? [random.pick(BYTES)] : []),
    );
  const payload = Buffer.from(bytes);
  const found = derivedNames(rules, payload);
  const expected = referenceLabels(rules, payload);
  if (JSON.stringify(found) === JSON.stringify(expected)) return found;
  throw new Error(
    `labels differ: ${JSON.stringify({ rules, payload: payload.toString('latin1'), found, expected })}`,
  );
}
