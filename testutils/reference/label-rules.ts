// Label rules by their definition: parse the whole payload into a tree, then walk it once per rule.
import type { LabelRule } from '../../src/core/protocol/label-rules/rule.ts';

export type Value =
  | string
  | null
  | { readonly isArray: boolean; readonly members: readonly (readonly [string, Value])[] };

export function referenceLabels(rules: readonly LabelRule[], payload: Uint8Array): string[] {
  let root: Value;
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(payload);
    JSON.parse(text);
    root = parse([...(text.match(/"(?:[^"\\]|\\.)*"|[[\]{}]|[\w.+-]+/g) ?? [])], 0);
  } catch {
    return ['qed:unparsed'];
  }
  const labels = rules.flatMap(({ name, pointer, type }) => {
    const values = select(root, pointer.split('/').slice(1));
    const texts = new Set(type === 'date' ? values.flatMap(monthAndDay) : values);
    return texts.size > 16 || texts.has(undefined)
      ? [`qed:unindexed:${name}`]
      : [...texts].map((text) => `${name}:${text!}`);
  });
  return [...new Set(labels)];
}

const unquote = (token: string): string => Buffer.from(String(JSON.parse(token))).toString();

export function parse(tokens: string[], depth: number): Value {
  const token = tokens.shift()!;
  if (token.startsWith('"')) return unquote(token);
  if (token !== '[' && token !== '{') return token === 'null' ? null : token;
  if (depth === 64) throw new Error('too deep');
  const members: [string, Value][] = [];
  while (tokens[0] !== ']' && tokens[0] !== '}')
    members.push([
      token === '[' ? String(members.length) : unquote(tokens.shift()!),
      parse(tokens, depth + 1),
    ]);
  tokens.shift();
  return { isArray: token === '[', members };
}

export function select(value: Value, [token, ...rest]: readonly string[]): string[] {
  if (value === null) return [];
  if (typeof value === 'string') return token === undefined ? [value] : [];
  const { isArray, members } = value;
  if (token === undefined)
    return members.flatMap(([, item]) => (isArray && typeof item === 'string' ? item : []));
  const matches = (name: string) =>
    (isArray && token === '*') || name.replaceAll('~', '~0').replaceAll('/', '~1') === token;
  return members.flatMap(([name, item]) => (matches(name) ? select(item, rest) : []));
}

export function monthAndDay(text: string): (string | undefined)[] {
  const [, minute = '', second, zone = ''] =
    /^(\d{4}-\d\d-\d\dT\d\d:\d\d):(\d\d)(?:\.\d+)?(Z|[+-]\d\d:\d\d)$/.exec(text.toUpperCase()) ?? [];
  const iso = (suffix: string) => {
    const time = Date.parse(`${minute}:00${suffix}`);
    return Number.isNaN(time) ? '' : new Date(time).toISOString();
  };
  const isReal = Number(second) <= 60 && iso('Z').startsWith(minute) && /^\d/.test(iso(zone));
  return isReal ? [iso(zone).slice(0, 7), iso(zone).slice(0, 10)] : [undefined];
}
