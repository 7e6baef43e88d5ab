// Compares a catalog with the English texts. scripts/build-web.js fails if this finds a problem.
import { PLACEHOLDER, readCatalog } from './catalog.ts';
import { CODES, FIXED_TEXTS, SINGULARS } from './english.ts';
import { LABELS } from './labels.ts';

export { TRANSLATED } from './catalog.ts';

const placeholdersOf = (text: string): string => (text.match(PLACEHOLDER) ?? []).toSorted().join();

export function problemsOf(language: string, json: object): readonly string[] {
  const catalog = readCatalog(json);
  const keys: readonly string[] = [...LABELS, ...FIXED_TEXTS, ...CODES];
  const hasSingular = new Intl.PluralRules(language).select(1) === 'one';
  const problems = keys.flatMap((key) => {
    const forms = catalog.get(key);
    if (!forms) return `missing: ${key}`;
    if (hasSingular && key in SINGULARS && !forms.one) return `no singular: ${key}`;
    const isFaithful = Object.values(forms).every((form) => placeholdersOf(form) === placeholdersOf(key));
    return isFaithful ? [] : `other placeholders: ${key}`;
  });
  const stale = Object.keys(json).filter((key) => !keys.includes(key));
  return [...problems, ...stale.map((key) => `stale: ${key}`)];
}
