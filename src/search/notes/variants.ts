// The other things that a user may have meant by a term.
import { evaluate, testOf } from '../evaluate.ts';
import { isPathOnly, type SearchedEvent } from '../event.ts';
import { type FieldTerm, type Query, type Term } from '../parse.ts';
import { type Literals } from '../pattern.ts';
import { type NoteKind } from './note.ts';

export interface Variant {
  readonly kind: NoteKind;
  readonly replacement: Query;
  /** True if it matches more events than the term. */
  readonly isWider: boolean;
  /** Describes the events that only one of the two matches. */
  readonly subject: string;
  /** If set, the variant is noted only once this is true of some event. */
  readonly isWitness?: (event: SearchedEvent) => boolean;
  /** Reverses that: the variant is noted only if no event is a witness. */
  readonly isFallback?: boolean;
}

/** The variants of one term. */
export interface Variants {
  readonly fixed: readonly Variant[];
  /** False only if each variant agrees with the term. Most events then need no parsing. */
  readonly mayDiffer: (event: SearchedEvent) => boolean;
  /** The event's values that differ from an exact term only in case. */
  readonly spellingsIn: (event: SearchedEvent) => readonly string[];
}

const quoted = (text: string): string => JSON.stringify(text);
const either = (...operands: Query[]): Query => ({ type: 'or', operands });

/** Undefined if the term has none. */
export function variantsOf(term: Term): Variants | undefined {
  if (term.type === 'text') return wordVariants(term.literals);
  return 'field' in term ? fieldVariants(term) : undefined;
}

function wordVariants(written: Literals): Variants | undefined {
  const literals = [...(written[0] === '' ? [] : ['']), ...written, ...(written.at(-1) === '' ? [] : [''])];
  if (literals.length === written.length) return undefined;
  const replacement = { type: 'text', literals } as const;
  const { needle, accepts } = testOf(replacement);
  const subject = `contain ${quoted(written.join('*'))} inside a longer word`;
  return {
    fixed: [{ kind: 'longer', replacement, isWider: true, subject }],
    mayDiffer: (event) => event.mayContain(needle) || (event.givenLabels()?.some(accepts) ?? false),
    spellingsIn: () => [],
  };
}

function fieldVariants(term: FieldTerm): Variants {
  const { field } = term;
  const shadowed = isPathOnly(field) ? [] : [shadowedPath(term)];
  if (!('value' in term))
    return { fixed: shadowed, mayDiffer: (event) => event.hasRule(field), spellingsIn: () => [] };
  const { value } = term;
  const anywhere: FieldTerm = { type: 'pattern', field, literals: ['', value, ''] };
  const { needle, accepts } = testOf(anywhere);
  const exact: FieldTerm = { type: 'equals', field, value };
  const isExact = (event: SearchedEvent) => evaluate(exact, event) === true;
  const longer: Variant = {
    kind: 'longer',
    replacement: anywhere,
    isWider: true,
    subject: `contain ${quoted(value)} somewhere in ${quoted(field)}`,
  };
  const inexact: Variant = {
    kind: 'inexact',
    replacement: exact,
    isWider: false,
    subject: `have a longer value than ${quoted(value)} in ${quoted(field)}, or another case`,
    // If no value is exact, the user has evidently asked for a part of one.
    isWitness: isExact,
  };
  // If some value is exact, `=` has evidently found what the user asked for.
  const parts =
    term.type === 'contains' ? [longer, inexact] : [{ ...longer, isWitness: isExact, isFallback: true }];
  const lowerCase = value.toLowerCase();
  return {
    fixed: [...shadowed, ...(value === '' ? [] : parts)],
    // Without a payload, the digests of labels can still decide a term.
    mayDiffer: (event) =>
      !event.data.payload || event.mayContain(needle) || event.values(field, needle).some(accepts),
    spellingsIn: (event) =>
      term.type === 'equals' || event.hasCurrentRule(field)
        ? event.values(field, needle).filter((one) => one !== value && one.toLowerCase() === lowerCase)
        : [],
  };
}

function shadowedPath(term: FieldTerm): Variant {
  const path = { ...term, field: `.${term.field}` };
  const { accepts } = testOf(path);
  return {
    kind: 'shadowed',
    replacement: either(term, path),
    isWider: true,
    subject: `match by the path ${quoted(term.field)}, which a rule of that name shadows`,
    // A rule that reads this very path hides nothing.
    isWitness(event) {
      if (!event.hasRule(term.field)) return false;
      const visible = new Set(event.values(term.field));
      return event.values(path.field).some((value) => !visible.has(value) && accepts(value));
    },
  };
}

export function spelledAs(term: FieldTerm, value: string): Variant {
  return {
    kind: 'case',
    replacement: either(term, { type: 'equals', field: term.field, value }),
    isWider: true,
    subject: `have ${quoted(value)} in ${quoted(term.field)}, which differs only in case`,
  };
}
