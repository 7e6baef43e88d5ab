// The page's language, and its texts, numbers and durations. A page has one language at a time.
// Only the viewer sets one, so the other pages and the worker, which writes the files, are English.
import { PLACEHOLDER, type Catalog, type HostLabels } from './catalog.ts';
import { SINGULARS, type Code, type Text } from './english.ts';

export type { Text };

export interface Language {
  /** The locale that the host has asked for. Without one, dates keep the browser's. */
  readonly locale?: string | undefined;
  /** Our translation into that locale's language. Without one, texts are English. */
  readonly catalog?: Catalog | undefined;
  readonly labels?: HostLabels | undefined;
}

type NamesIn<Key> = Key extends `${string}{${infer Name}}${infer Rest}` ? Name | NamesIn<Rest> : never;
type ValuesOf<Key, Value> = [NamesIn<Key>] extends [never] ? [] : [Readonly<Record<NamesIn<Key>, Value>>];

/** A text without placeholders. */
export type PlainText = Exclude<Text, `${string}{${string}`>;

function prepare({ locale, catalog, labels }: Language) {
  // Plurals and numbers must fit the sentence around them, which may have stayed English.
  const hasTexts = catalog !== undefined || /^en\b/.test(locale ?? '');
  const textLocale = (hasTexts && locale) || 'en-GB';
  const overrides: ReadonlyMap<string, string> | undefined = labels;
  return { locale, textLocale, catalog, overrides, numbers: new Intl.NumberFormat(textLocale) };
}

let current = prepare({});

export function setLanguage(language: Language): void {
  current = prepare(language);
}

export const dateLocale = (): string | undefined => current.locale;

/** The locale of our own texts, such as verdicts. */
export const textLocale = (): string => current.textLocale;

export const localNumber = (count: number): string => current.numbers.format(count);

export const localUnit = (count: number, unit: 'second' | 'minute' | 'hour' | 'percent'): string =>
  count.toLocaleString(current.textLocale, {
    style: 'unit',
    unit,
    unitDisplay: unit === 'percent' ? 'short' : 'long',
  });

function templateOf(key: Text, count: unknown): string {
  const { catalog, overrides } = current;
  const forms = catalog?.get(key);
  if (typeof count !== 'number') return overrides?.get(key) ?? forms?.other ?? key;
  if (!forms) return (count === 1 && SINGULARS[key]) || key;
  return forms[new Intl.PluralRules(current.textLocale).select(count)] ?? forms.other;
}

function fill<Value>(key: Text, values: Readonly<Record<string, Value>> = {}): (string | Value)[] {
  // Splitting leaves the names of the placeholders at the odd positions.
  return templateOf(key, values['count'])
    .split(PLACEHOLDER)
    .map((part, i) => {
      const value = i % 2 === 0 ? part : (values[part] ?? '');
      return typeof value === 'number' ? localNumber(value) : value;
    });
}

/** Translates a text. Numbers are formatted, and `count` selects the plural form. */
export function t<Key extends Text>(key: Key, ...[values]: ValuesOf<Key, string | number>): string {
  return fill<string | number>(key, values).join('');
}

/** Translates a text whose values include elements. */
export function tParts<Key extends Text>(key: Key, ...[values]: ValuesOf<Key, string | object>) {
  return fill<string | object>(key, values);
}

/** The translation of a code. Undefined if there is none, and the caller's English applies. */
export const tCode = (code: Code): string | undefined => current.catalog?.get(code)?.other;
