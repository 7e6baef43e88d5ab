// A bounded set of names, each with one event that carries it.
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';

export interface Name {
  /** Identifies the name in headers. */
  readonly key: string;
  readonly text: string;
  /** The length of its chain, when it was last seen. */
  count: number;
  /** The name may be suggested only while this event is readable. */
  version: number;
}

/** An estimate for the object, its key and its slot in the map. */
const NAME_OVERHEAD_BYTES = 300;

const bytesOf = ({ text }: Name): number => NAME_OVERHEAD_BYTES + 2 * text.length;

export class Names {
  readonly #byKey = new Map<string, Name>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): Name | undefined {
    return this.#byKey.get(key);
  }

  add(name: Name): void {
    this.delete(name.key);
    // The text is copied, because a substring would retain its source.
    this.#byKey.set(name.key, { ...name, text: decodeUtf8(encodeUtf8(name.text))! });
    this.#bytes += bytesOf(name);
    if (this.#bytes <= this.#bytesMax) return;
    for (const { key } of rank([...this.#byKey.values()]).toReversed()) {
      if (this.#bytes <= 0.75 * this.#bytesMax) break;
      this.delete(key);
    }
  }

  delete(key: string): void {
    const name = this.#byKey.get(key);
    if (name && this.#byKey.delete(key)) this.#bytes -= bytesOf(name);
  }

  /** The names that contain the text, best first. */
  search(text: string): Name[] {
    return matching(rank([...this.#byKey.values()]), text);
  }
}

/** Ignores case. Exact values come first, then prefixes; otherwise the order is kept. */
export function matching<Item extends Pick<Name, 'text'>>(items: readonly Item[], text: string): Item[] {
  const wanted = text.toLowerCase();
  const exact: Item[] = [];
  const prefixed: Item[] = [];
  const others: Item[] = [];
  for (const item of items) {
    const whole = item.text.toLowerCase();
    if (!whole.includes(wanted)) continue;
    const value = whole.slice(fieldOf(whole).length);
    if (whole === wanted || value === wanted) exact.push(item);
    else (whole.startsWith(wanted) || value.startsWith(wanted) ? prefixed : others).push(item);
  }
  return [...exact, ...prefixed, ...others];
}

/**
 * Orders by frequency divided by the rank within the field, so that a field with a new value in
 * every event, such as `request:`, cannot displace the rare values of other fields.
 */
function rank(names: readonly Name[]): Name[] {
  const ranks = new Map<string, number>();
  return names
    .toSorted((a, b) => b.count - a.count || b.version - a.version)
    .map((name) => {
      const field = fieldOf(name.text);
      ranks.set(field, (ranks.get(field) ?? 0) + 1);
      return { name, score: name.count / ranks.get(field)! };
    })
    .sort((a, b) => b.score - a.score)
    .map(({ name }) => name);
}

/** Includes the colon. Empty if there is none. */
function fieldOf(text: string): string {
  return text.slice(0, text.indexOf(':') + 1);
}
