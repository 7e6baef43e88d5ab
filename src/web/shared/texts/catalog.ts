// Catalogs, which translate the viewer's texts, and the labels with which a host overrides some.
import { fieldsOf, itemsOf } from '../../../core/base/json.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { LABELS } from './labels.ts';

/** The languages with a catalog, which the node serves as `texts-de.json` and so on. */
export const TRANSLATED = ['de', 'fr', 'es', 'ja'];

export const PLACEHOLDER = /\{(\w+)\}/g;
export const LABEL_CHARS_MAX = 60;
const CAPTIONS_MAX = 500;

/** A text by its plural category. One that does not depend on a count has only `other`. */
export type Forms = Partial<Record<Intl.LDMLPluralRule, string>> & { readonly other: string };
export type Catalog = ReadonlyMap<string, Forms>;
export type HostLabels = ReadonlyMap<(typeof LABELS)[number], string>;

/** Drops every entry that is neither a text nor its plural forms. */
export function readCatalog(json: unknown): Catalog {
  const entries = Object.entries(fieldsOf(json)).flatMap(([key, value]) => {
    const forms = typeof value === 'string' ? { other: value } : fieldsOf(value);
    const isValid =
      'other' in forms && Object.values(forms).every((form) => typeof form === 'string' && form);
    return isValid ? [[key, forms as Forms] as const] : [];
  });
  return new Map(entries);
}

/**
 * Validates the host's answer. Only the members of `LABELS` are looked up, as short, printable
 * lines.
 */
export function readLabels(answer: unknown): HostLabels {
  const captions = itemsOf(answer).slice(0, CAPTIONS_MAX).map(itemsOf);
  const entries = LABELS.flatMap((label) => {
    const text = captions.find(([key]) => key === label)?.[1];
    if (typeof text !== 'string' || text.length > LABEL_CHARS_MAX) return [];
    const line = revealControls(text.toWellFormed().replace(/\s+/g, ' ').trim());
    return line === '' ? [] : [[label, line] as const];
  });
  return new Map(entries);
}
