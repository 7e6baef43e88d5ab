// A JSON payload as a flat list of nodes in document order. Unlike JSON.parse, this keeps repeated
// members and the text of numbers. No function recurses on the payload, so any depth is safe.

export interface JsonNode {
  /** A member name or an array index. The root has index 0. */
  readonly key: string | number;
  /** The value of a scalar, as text. Undefined for an array, an object and null. */
  readonly text: string | undefined;
  /** The index in the list after the node's last descendant. */
  end: number;
}

export type JsonDocument = readonly Readonly<JsonNode>[];

export type Field = readonly [name: string, value: string];

/** Maximum length of a listed path. No query can name a longer one. */
const PATH_CHARS_MAX = 512;
const QUOTE = 0x22;
const COMMA = 0x2c;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
const END = -1;
const UNQUOTED = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const decoder = new TextDecoder();

/** Decodes a payload as text. Drops a byte order mark, and replaces invalid UTF-8. */
export function decodePayload(payload: Uint8Array): string {
  return decoder.decode(payload);
}

/** Parses JSON into a list of nodes. The list is empty if the text is not JSON. */
export function parseDocument(source: string): JsonDocument {
  const reader = new Reader(source);
  const nodes: JsonNode[] = [];
  const open: { readonly node: JsonNode; readonly close: number; length: number }[] = [];
  let key: string | number | undefined = 0;
  while (key !== undefined) {
    const close = reader.open();
    const text = close === undefined ? reader.scalar() : null;
    if (text === undefined) break;
    const node = { key, text: text ?? undefined, end: nodes.length + 1 };
    nodes.push(node);
    if (close !== undefined) open.push({ node, close, length: 0 });
    while (open.length > 0 && reader.take(open[open.length - 1]!.close)) open.pop()!.node.end = nodes.length;
    if (open.length === 0) return reader.take(END) ? nodes : [];
    const parent = open[open.length - 1]!;
    if (parent.length > 0 && !reader.take(COMMA)) break;
    key = parent.close === CLOSE_ARRAY ? parent.length : reader.name();
    parent.length++;
  }
  return [];
}

/** Reads JSON tokens. A method returns undefined if the token that it reads is not next. */
class Reader {
  readonly #source: string;
  #at = 0;

  constructor(source: string) {
    this.#source = source;
  }

  take(code: number): boolean {
    if (this.#peek() !== code) return false;
    this.#at++;
    return true;
  }

  /** Enters an object or array, and returns the character that closes it. */
  open(): number | undefined {
    if (this.take(OPEN_OBJECT)) return CLOSE_OBJECT;
    return this.take(OPEN_ARRAY) ? CLOSE_ARRAY : undefined;
  }

  name(): string | undefined {
    const name = this.take(QUOTE) ? this.#string() : undefined;
    return this.take(COLON) ? name : undefined;
  }

  scalar(): string | null | undefined {
    if (this.take(QUOTE)) return this.#string();
    UNQUOTED.lastIndex = this.#at;
    if (!UNQUOTED.test(this.#source)) return undefined;
    const text = this.#source.slice(this.#at, UNQUOTED.lastIndex);
    this.#at += text.length;
    return text === 'null' ? null : text;
  }

  #peek(): number {
    for (; this.#at < this.#source.length; this.#at++) {
      const code = this.#source.charCodeAt(this.#at);
      if (code > 0x20 || (code !== 0x20 && code !== 0x0a && code !== 0x0d && code !== 0x09)) return code;
    }
    return END;
  }

  #string(): string | undefined {
    const source = this.#source;
    const start = this.#at;
    let isEscaped = false;
    for (let at = start; at < source.length; at++) {
      const code = source.charCodeAt(at);
      if (code > BACKSLASH) continue;
      if (code === QUOTE) {
        this.#at = at + 1;
        return isEscaped ? unescapeString(source.slice(start - 1, at + 1)) : source.slice(start, at);
      }
      if (code < 0x20) break;
      if (code === BACKSLASH) {
        isEscaped = true;
        at++;
      }
    }
    return undefined;
  }
}

function unescapeString(quoted: string): string | undefined {
  try {
    return String(JSON.parse(quoted)).replace(/\p{Cs}/gu, '\ufffd');
  } catch {
    return undefined;
  }
}

/** The member names and scalars, or the source if it is not JSON. */
export function textsOf(source: string, nodes: JsonDocument): readonly string[] {
  if (nodes.length === 0) return [source];
  const texts: string[] = [];
  for (const { key, text } of nodes) {
    if (typeof key === 'string') texts.push(key);
    if (text !== undefined) texts.push(text);
  }
  return texts;
}

/** The scalars by their dotted paths, in document order. */
export function* scalarsOf(nodes: JsonDocument): Generator<Field, void> {
  const parents = [{ end: nodes.length, path: '' }];
  for (let i = 0; i < nodes.length; i++) {
    while (parents.at(-1)!.end <= i) parents.pop();
    const { key, text, end } = nodes[i]!;
    const path = parents.at(-1)!.path + (typeof key === 'string' ? `.${key}` : '');
    if (path.length > PATH_CHARS_MAX) i = end - 1;
    else if (text === undefined) parents.push({ end, path });
    else if (path.length > 1) yield [path.startsWith('..') ? path : path.slice(1), text];
  }
}

/** The scalars at or below a dotted path, which traverses arrays and names that contain dots. */
export function valuesAtPath(nodes: JsonDocument, path: string): string[] {
  const values: string[] = [];
  const parents = [{ end: nodes.length, matched: 0 }];
  for (let i = 0; i < nodes.length;) {
    while (parents.at(-1)!.end <= i) parents.pop();
    const { key, text, end } = nodes[i]!;
    const matched = matchKey(path, parents.at(-1)!.matched, key);
    if (matched === undefined) {
      i = end;
      continue;
    }
    if (text === undefined) parents.push({ end, matched });
    else if (matched > path.length) values.push(text);
    i++;
  }
  return values;
}

/**
 * Matches `key` against the path at offset `at`. Returns the offset after the key and its dot, or
 * undefined if it does not match.
 */
function matchKey(path: string, at: number, key: string | number): number | undefined {
  if (typeof key === 'number' || at > path.length) return at;
  const end = at + key.length;
  const isBoundary = end === path.length || (end < path.length && path[end] === '.');
  return isBoundary && path.startsWith(key, at) ? end + 1 : undefined;
}

/** The positions of the scalars that a label rule with these reference tokens selects. */
export function selectPointer(nodes: JsonDocument, tokens: readonly string[]): number[] {
  function children(parents: readonly number[], accepts: (key: string | number) => boolean): number[] {
    const found: number[] = [];
    for (const parent of parents)
      for (let i = parent + 1; i < nodes[parent]!.end; i = nodes[i]!.end)
        if (accepts(nodes[i]!.key)) found.push(i);
    return found;
  }
  let selected = nodes.length > 0 ? [0] : [];
  for (const token of tokens)
    selected = children(selected, (key) =>
      typeof key === 'string' ? key === token : token === '*' || String(key) === token,
    );
  const elements = children(selected, (key) => typeof key === 'number');
  return selected.concat(elements).filter((i) => nodes[i]!.text !== undefined);
}
