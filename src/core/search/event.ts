// Defines the labels, fields and time of an event. Its payload is parsed on demand, at most once.
import { equalBytes } from '../crypto/encoding.ts';
import { KIND, kindOfChainName } from '../protocol/entry-kinds.ts';
import { type LabelLink } from '../protocol/header.ts';
import { unindexedLabel, UNPARSED_LABEL } from '../protocol/label-rules/derive.ts';
import { pointerTokens, type LabelRule } from '../protocol/label-rules/rule.ts';
import { labelsOf, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import {
  decodePayload,
  parseDocument,
  selectPointer,
  textsOf,
  valuesAtPath,
  type JsonDocument,
} from './document.ts';
import { linesOf, type Line } from './line/line.ts';
import { mayHaveInLines, valuesInLine } from './line/lookup.ts';
import { fits, isPlain, mayHold, readingsOf, type Needle } from './pattern.ts';
import { readTimestamp, timeOfMembers, timeOfText } from './timestamp.ts';

/** The name of the date rules that define the event time of JSON payloads. */
export const DATE_RULE = 'date';
/**
 * Matches the names of the members that ingestion adds to a record that it could not keep whole.
 */
const MARKER_NAME = /qed:(?:truncated|invalid)/;
const TRUNCATED = ['qed:truncated', 'sha256'];
/**
 * The places of the `qed:invalid` marker: in an OpenTelemetry record, its resource or its scope.
 */
const INVALID = [
  ['qed:invalid', 'error'],
  ['resource', 'qed:invalid', 'error'],
  ['scope', 'qed:invalid', 'error'],
];

/** A value of three-valued logic, in which undefined means unknown. */
export type Truth = boolean | undefined;
type Rules = readonly LabelRule[];
export type EventData = Pick<VerifiedEvent, 'kind' | 'time' | 'payload' | 'labels' | 'decodedHeader'>;

export interface EventContext {
  /** The tenant's effective rules at the event's version. */
  readonly rules: Rules;
  /** The label rules at the snapshot. */
  readonly current: Rules;
  /**
   * Computes the tenant's digest of a label, preferably from a cache. Undefined if the tenant is
   * unknown.
   */
  readonly digestOf: ((label: string) => Uint8Array) | undefined;
}

const SYSTEM_CONTEXT: EventContext = { rules: [], current: [], digestOf: undefined };
const isDateRule = ({ name, type }: LabelRule) => name === DATE_RULE && type === 'date';
const tokensOf = new WeakMap<LabelRule, readonly string[]>();

export function hasDateRule(rules: Rules): boolean {
  return rules.some(isDateRule);
}

/** True if `rules` has rules of this name, including all the current ones. */
export function rulesCover(name: string, rules: Rules, current: Rules): boolean {
  const wasInForce = ({ pointer, type }: LabelRule) =>
    rules.some((rule) => rule.name === name && rule.pointer === pointer && rule.type === type);
  return (
    rules.some((rule) => rule.name === name) &&
    current.every((rule) => rule.name !== name || wasInForce(rule))
  );
}

export function isPathOnly(field: string): boolean {
  return field.startsWith('.');
}

/**
 * The field that `@name` stands for in an event that has no field `@name`. Undefined for other
 * names.
 */
export function aliasOf(field: string): string | undefined {
  return /^@[^@.]/.test(field) ? field.slice(1) : undefined;
}

/**
 * The values that a rule gives its field for one scalar. A date rule reads more formats here than
 * for labels. Events with the additional formats carry `qed:unindexed`, so the planner reads them.
 */
export function valuesOfRule(rule: LabelRule, text: string): readonly string[] {
  if (rule.type === 'value') return [text];
  const time = readTimestamp(text);
  if (time === undefined) return [];
  const day = new Date(time).toISOString().slice(0, 10);
  return [day.slice(0, 7), day];
}

/** The time that the payload of a client event states. `nodes` is empty if it is not JSON. */
export function statedTime(
  source: string,
  nodes: JsonDocument,
  { rules, current }: Pick<EventContext, 'rules' | 'current'>,
  logTime: number,
): number | undefined {
  // A text payload carries `qed:unparsed` under any rule, so the planner never skips it.
  if (nodes.length === 0) return timeOfText(source, logTime);
  const dateRules = (rules === current ? rules : [...rules, ...current]).filter(isDateRule);
  for (const position of dateRules.flatMap((rule) => select(nodes, rule)).sort((a, b) => a - b)) {
    const time = readTimestamp(nodes[position]!.text!, logTime);
    if (time !== undefined) return time;
  }
  // Under a date rule, other members must not supply the time: the planner skips events by their
  // date labels, which come only from the rule.
  return hasDateRule(rules) ? undefined : timeOfMembers(nodes, logTime);
}

function select(nodes: JsonDocument, rule: LabelRule): number[] {
  let tokens = tokensOf.get(rule);
  if (!tokens) tokensOf.set(rule, (tokens = pointerTokens(rule.pointer)));
  return selectPointer(nodes, tokens);
}

/**
 * True if ingestion marked the record as truncated or invalid. A partial record escapes negated
 * queries, and an outsider often chooses member names, such as URL parameters. So a marker counts
 * only in the place and form in which src/server/ingest writes it.
 */
function isPartialRecord(nodes: JsonDocument): boolean {
  const has = (tokens: readonly string[]) => selectPointer(nodes, tokens).length > 0;
  // Other events have a `resource` or `scope` too, but lack the member that accompanies the marker.
  return has(TRUNCATED) || (INVALID.some(has) && hasTopLevelMember(nodes, 'qed:unparsed'));
}

function hasTopLevelMember(nodes: JsonDocument, name: string): boolean {
  for (let i = 1; i < nodes.length; i = nodes[i]!.end) if (nodes[i]!.key === name) return true;
  return false;
}

export class SearchedEvent {
  readonly data: EventData;
  readonly #context: EventContext;
  #decoded: string | undefined;
  #parsed: JsonDocument | undefined;
  #texts: readonly string[] | undefined;
  #lines: readonly Line[] | undefined;
  #isPlain: boolean | undefined;
  #readings: string | undefined;
  #stated: number | undefined;

  constructor(data: EventData, context: EventContext) {
    this.data = data;
    this.#context = data.kind === KIND.client ? context : SYSTEM_CONTEXT;
  }

  carries(label: string): Truth {
    const { kind, labels, decodedHeader: header } = this.data;
    if (kind !== KIND.client) return kindOfChainName(label) === kind;
    const digest = this.#context.digestOf?.(label);
    if (!header || !digest) return labels?.includes(label);
    const isSame = ({ labelDigest }: LabelLink) => equalBytes(labelDigest, digest);
    return header.given.some(isSame) || header.derived.some(isSame);
  }

  /** True if the rules cover the field: the event has a label for each of its values. */
  isCovered(name: string): boolean {
    return (
      rulesCover(name, this.#context.rules, this.#context.current) &&
      this.carries(unindexedLabel(name)) === false &&
      this.carries(UNPARSED_LABEL) === false
    );
  }

  /** True if the payload is present and complete, not a partial record. */
  isWhole(): boolean {
    if (!this.data.payload) return false;
    return !MARKER_NAME.test(this.#source()) || !isPartialRecord(this.#nodes());
  }

  hasLabelNames(): boolean {
    return labelsOf(this.data) !== undefined;
  }

  /** True if a rule of this name is in force at the snapshot. */
  hasCurrentRule(name: string): boolean {
    return this.#context.current.some((rule) => rule.name === name);
  }

  /** True if a rule of this name is in force at the event's version or at the snapshot. */
  hasRule(name: string): boolean {
    return this.#rulesNamed(name).length > 0;
  }

  /** The labels that the writer gave, which precede the derived ones. Undefined if unknown. */
  givenLabels(): readonly string[] | undefined {
    const { labels, decodedHeader: header } = this.data;
    return header?.given.length ? labels?.slice(0, header.given.length) : [];
  }

  /**
   * False if no decoding of the payload contains the needle. This spares most events from parsing.
   */
  mayContain({ pattern, isEscapable }: Needle): boolean {
    const source = this.#source();
    if (fits(pattern, source)) return true;
    if ((this.#isPlain ??= isPlain(source)) && !(isEscapable && source.includes('\\'))) return false;
    // Without JSON escapes, the source contains every text verbatim, so it need not be parsed.
    this.#readings ??= (source.includes('\\') ? this.texts() : [source]).flatMap(readingsOf).join('\n');
    return fits(pattern, this.#readings);
  }

  /** The member names and scalars, or a text payload. May omit those without `needle`. */
  texts(needle?: Needle): readonly string[] {
    if (!this.data.payload || (needle && !this.mayContain(needle))) return [];
    return (this.#texts ??= textsOf(this.#source(), this.#nodes()));
  }

  /**
   * The distinct known values of a field: its own values, or else those in log lines, or else those
   * of its alias.
   */
  values(field: string): readonly string[] {
    const alias = aliasOf(field);
    const values = this.valuesAsNamed(field);
    return values.length > 0 || alias === undefined ? values : this.valuesAsNamed(alias);
  }

  /** Like `values`, without falling back to the alias. */
  valuesAsNamed(field: string): readonly string[] {
    const own = this.ownValues(field);
    if (own.length > 0) return own;
    return [...new Set(this.linesFor(field).flatMap((line) => valuesInLine(line, field)))];
  }

  /**
   * The log lines in which to look up a field that has no values of its own. May omit lines without
   * `needle`.
   */
  linesFor(field: string, needle?: Needle): readonly Line[] {
    if (!this.data.payload || isPathOnly(field)) return [];
    const source = this.#source();
    if (needle && !mayHold(source, needle)) return [];
    if (!mayHaveInLines(source, field) || this.isCovered(field)) return [];
    this.#lines ??= linesOf(source, this.#nodes());
    return this.#lines.length > 0 && this.ownValues(field).length === 0 ? this.#lines : [];
  }

  /**
   * The field's distinct values from labels, rules and members. May omit those without `needle`.
   */
  ownValues(field: string, needle?: Needle): readonly string[] {
    // A date rule yields the UTC day, which the payload need not contain.
    const isAbsent =
      needle && !this.mayContain(needle) && this.#rulesNamed(field).every(({ type }) => type === 'value');
    const values = isAbsent ? [] : this.#payloadValues(field);
    const prefix = `${field}:`;
    if (!isPathOnly(field))
      for (const label of this.data.labels ?? [])
        if (label.startsWith(prefix)) values.push(label.slice(prefix.length));
    return values.length > 1 ? [...new Set(values)] : values;
  }

  /** All sources of field names, apart from the labels: the payload and the current rules. */
  contents(): { readonly source: string; readonly nodes: JsonDocument; readonly rules: Rules } {
    return { source: this.#source(), nodes: this.#nodes(), rules: this.#context.current };
  }

  /** True if the payload is absent, and could have stated any time. */
  isTimeUnknown(): boolean {
    return this.data.kind === KIND.client && !this.data.payload;
  }

  /** True if any time that the event states is certain to be among its date labels. */
  hasDateLabels(): boolean {
    return hasDateRule(this.#context.rules) && this.isCovered(DATE_RULE);
  }

  /** Event time, which is never after log time. */
  time(): number {
    return Math.min(this.#statedTime(), this.data.time);
  }

  /** True for a client event that states no readable time, or one after its log time. */
  isPlacedAtLogTime(): boolean {
    return this.data.kind === KIND.client && this.#statedTime() > this.data.time;
  }

  /** True for a client event that states no readable time. */
  isUndated(): boolean {
    return this.data.kind === KIND.client && this.#statedTime() === Infinity;
  }

  /** The time that the event states, or Infinity if it states none. */
  #statedTime(): number {
    return (this.#stated ??= this.#readTime() ?? Infinity);
  }

  #readTime(): number | undefined {
    const { kind, time: logTime } = this.data;
    if (kind !== KIND.client) return undefined;
    return statedTime(this.#source(), this.#nodes(), this.#context, logTime);
  }

  #payloadValues(field: string): string[] {
    const nodes = this.#nodes();
    if (isPathOnly(field)) return valuesAtPath(nodes, field.slice(1));
    const values = this.#context.rules.some(({ name }) => name === field) ? [] : valuesAtPath(nodes, field);
    for (const rule of this.#rulesNamed(field))
      for (const position of select(nodes, rule)) values.push(...valuesOfRule(rule, nodes[position]!.text!));
    return values;
  }

  #rulesNamed(field: string): Rules {
    const { rules, current } = this.#context;
    return (rules === current ? rules : [...rules, ...current]).filter(({ name }) => name === field);
  }

  #source(): string {
    return (this.#decoded ??= this.data.payload ? decodePayload(this.data.payload) : '');
  }

  #nodes(): JsonDocument {
    return (this.#parsed ??= parseDocument(this.#source()));
  }
}
