// Finds the events that a search would place at their log time, and the member that has their time.
import { isPointer, type LabelRule } from '../protocol/label-rules/rule.ts';
import { decodePayload, parseDocument, type JsonDocument } from './document.ts';
import { statedTime } from './event.ts';
import { readTimestamp, timeOfText } from './timestamp.ts';

/**
 * Events beyond the first `EXACT_EVENTS_MAX` are sampled, because parsing every record would slow a
 * large import. The step is prime, as input can be periodic.
 */
const EXACT_EVENTS_MAX = 5_000;
const SAMPLE_STEP = 101;
const SHAPES_MAX = 1_024;
const KEPT_CHARS_MAX = 8_000_000;
const POINTERS_MAX = 16;
const POINTER_CHARS_MAX = 200;
const TIME_CHARS_MAX = 48;
/**
 * Matches the pointers that are safe to suggest. Records are untrusted, and users paste the pointer
 * into a shell.
 */
const SAFE_POINTER = /^[\w@./-]+$/;

export interface Undated {
  readonly count: number;
  /** The number of all events, dated or not. */
  readonly total: number;
  /** False if `count` is estimated from a sample. */
  readonly isExact: boolean;
  /** The JSON Pointer that would give most undated events a time, if any. */
  readonly pointer: string | undefined;
}

/**
 * A group of events that have readable times in the same places, so that any rules date all of them
 * or none.
 */
interface Shape {
  readonly example: string;
  readonly likely: string | undefined;
  count: number;
}

export class UndatedCounter {
  readonly #shapes = new Map<string, Shape>();
  readonly #now: number;
  #total = 0;
  #sampled = 0;
  #keptChars = 0;

  constructor(now: number) {
    this.#now = now;
  }

  add(payload: Uint8Array): void {
    const weight = ++this.#total <= EXACT_EVENTS_MAX ? 1 : SAMPLE_STEP;
    if ((this.#total - EXACT_EVENTS_MAX) % weight !== 0) return;
    const source = decodePayload(payload);
    const nodes = parseDocument(source);
    const times = timesOf(nodes, this.#now);
    const isDatedText = nodes.length === 0 && timeOfText(source, this.#now) !== undefined;
    const key = isDatedText ? 'text' : times.map(({ pointer }) => pointer).join('\n');
    let shape = this.#shapes.get(key);
    if (!shape) {
      if (this.#shapes.size === SHAPES_MAX || this.#keptChars > KEPT_CHARS_MAX) return;
      this.#shapes.set(key, (shape = { example: source, likely: likelyPointer(times), count: 0 }));
      this.#keptChars += source.length;
    }
    shape.count += weight;
    this.#sampled++;
  }

  /** Counts the events that would be undated if they were logged under these rules. */
  result(rules: readonly LabelRule[]): Undated {
    const votes = new Map<string, number>();
    let undated = 0;
    for (const { example, likely, count } of this.#shapes.values()) {
      if (statedTime(example, parseDocument(example), { rules, current: rules }, this.#now) !== undefined)
        continue;
      undated += count;
      if (likely !== undefined) votes.set(likely, (votes.get(likely) ?? 0) + count);
    }
    const [pointer] = [...votes].sort((a, b) => b[1] - a[1])[0] ?? [];
    return { count: undated, total: this.#total, isExact: this.#sampled === this.#total, pointer };
  }
}

interface TimeMember {
  readonly pointer: string;
  readonly text: string;
  readonly depth: number;
}

/** The readable times of a document, the least nested first. */
function timesOf(nodes: JsonDocument, now: number): readonly TimeMember[] {
  const times: TimeMember[] = [];
  const parents = [{ end: nodes.length, pointer: '' }];
  for (let i = 1; i < nodes.length; i++) {
    while (parents.at(-1)!.end <= i) parents.pop();
    const { key, text, end } = nodes[i]!;
    if (text !== undefined && (text.length > TIME_CHARS_MAX || (readTimestamp(text, now) ?? 0) <= 0))
      continue;
    const pointer = `${parents.at(-1)!.pointer}/${String(key).replaceAll('~', '~0').replaceAll('/', '~1')}`;
    if (pointer.length > POINTER_CHARS_MAX) i = end - 1;
    else if (text === undefined) parents.push({ end, pointer });
    else times.push({ pointer, text, depth: parents.length });
  }
  return times.sort((a, b) => a.depth - b.depth).slice(0, POINTERS_MAX);
}

/**
 * The pointer that most likely holds the event time. A number can also be an identifier, so it
 * counts only under a name that suggests a time.
 */
function likelyPointer(times: readonly TimeMember[]): string | undefined {
  return times.find(
    ({ pointer, text }) =>
      SAFE_POINTER.test(pointer) &&
      isPointer(pointer) &&
      (text.includes(':') || /time|date|epoch|when|(?:ed|at|ts)$/i.test(pointer)),
  )?.pointer;
}
