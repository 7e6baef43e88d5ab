// Suggests label rules that fit the first records of an import.
import { PRESET_NAMES, PRESETS } from '../../server/administration/label-rules/presets.ts';
import { parseTimestamp } from '../../core/protocol/label-rules/derive.ts';
import { isPointer, pointerTokens, type LabelRule } from '../../core/protocol/label-rules/rule.ts';
import {
  decodePayload,
  parseDocument,
  selectPointer,
  type JsonDocument,
} from '../../core/search/document.ts';

const SAMPLES_MAX = 100;
/** Records are untrusted, and the suggestion is pasted into a shell. */
const SAFE_NAME = /^[\w@.-]+$/;

export class RuleSuggester {
  readonly #votes = new Map<string, number>();
  #samples = 0;

  add(record: Uint8Array): void {
    if (this.#samples === SAMPLES_MAX) return;
    this.#samples++;
    const flags = flagsFor(parseDocument(decodePayload(record)));
    if (flags !== undefined) this.#votes.set(flags, (this.#votes.get(flags) ?? 0) + 1);
  }

  /** The flags of `qed rules set` that fit most records. */
  result(): string | undefined {
    return [...this.#votes].find(([, votes]) => votes > this.#samples / 2)?.[0];
  }
}

function flagsFor(nodes: JsonDocument): string | undefined {
  const applies = ({ pointer }: LabelRule) => selectPointer(nodes, pointerTokens(pointer)).length > 0;
  const countNames = (rules: readonly LabelRule[]) => new Set(rules.map(({ name }) => name)).size;
  const preset = PRESET_NAMES.find(
    (name) => countNames(PRESETS[name].filter(applies)) >= Math.floor(countNames(PRESETS[name]) / 2),
  );
  if (preset) return `--preset ${preset}`;
  for (let i = 1; i < nodes.length; i = nodes[i]!.end) {
    const { key, text = '' } = nodes[i]!;
    if (SAFE_NAME.test(`${key}`) && isPointer(`/${key}`) && parseTimestamp(text) !== undefined)
      return `--date date=/${key}`;
  }
  return undefined;
}
