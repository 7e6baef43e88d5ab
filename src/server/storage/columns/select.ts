// Evaluates a query on columns: yes, no or ask for each row. It has no rule of its own for what a
// value matches, but applies the tests of search/evaluate.ts to each distinct value.
import { needsWholeLine, testOf } from '../../../core/search/evaluate.ts';
import { aliasOf } from '../../../core/search/event.ts';
import { networkNeedle } from '../../../core/search/network.ts';
import { type FieldTerm, type Query, type Term } from '../../../core/search/parse.ts';
import { ANY_VALUE, clueOf, type Clue, type ValueTest } from './column.ts';
import { type Fields, type LineSource, type ValueSource } from './fields.ts';
import { SECTION } from './format.ts';
import { type Group } from './group.ts';
import { type Checkpoint } from './question.ts';
import { type RowSet } from './row-set.ts';
import { decodeShape, ELEMENT, GIVEN_LABELS, SHAPE, TEXT } from './schema.ts';

/** A dictionary of this size takes about a millisecond to test. */
const FEW_VALUES = 8_192;

/** The two sets are disjoint. The query is false for all other rows. */
export interface Selection {
  readonly yes: RowSet;
  /** The rows that need `evaluate`. */
  readonly ask: RowSet;
}

export class Selector {
  readonly #group: Group;
  readonly #fields: Fields;

  constructor(group: Group, fields: Fields) {
    this.#group = group;
    this.#fields = fields;
  }

  /** Selects only from `within`, which must have no opaque row. */
  select(query: Query, within: RowSet): Selection {
    const { none } = this.#group;
    if (within.isEmpty()) return { yes: none, ask: none };
    this.#group.checkpoint();
    if ('field' in query) return this.#field([query], within);
    switch (query.type) {
      case 'and':
        return this.#all(query.operands, within);
      case 'or':
        return this.#any(query.operands, within);
      case 'not': {
        const { yes, ask } = this.select(query.operand, within);
        return { yes: within.without(yes).without(ask), ask };
      }
      case 'label':
        return { yes: this.#group.rowsWithLabel(query.label, within), ask: none };
      case 'text':
      case 'address':
        return {
          yes: this.#anywhere({ accepts: testOf(query).accepts, clues: cluesOf([query]) }, within),
          ask: none,
        };
    }
  }

  /** Each operand sees only the rows that are still possible. */
  #all(operands: readonly Query[], within: RowSet): Selection {
    let certain = within;
    let possible = within;
    for (const operand of operands) {
      const { yes, ask } = this.select(operand, possible);
      certain = certain.and(yes);
      possible = yes.or(ask);
    }
    return { yes: certain, ask: possible.without(certain) };
  }

  /** The terms of one field share a pass over its columns, so a list costs little more than one. */
  #any(operands: readonly Query[], within: RowSet): Selection {
    let selection: Selection = { yes: this.#group.none, ask: this.#group.none };
    const termsByField = new Map<string, FieldTerm[]>();
    for (const operand of operands)
      if (!('field' in operand))
        selection = either(selection, this.select(operand, within.without(selection.yes)));
      else if (termsByField.has(operand.field)) termsByField.get(operand.field)!.push(operand);
      else termsByField.set(operand.field, [operand]);
    for (const terms of termsByField.values())
      selection = either(selection, this.#field(terms, within.without(selection.yes)));
    return selection;
  }

  /** A term without a field applies to scalars, text, given labels and the names of members. */
  #anywhere(test: ValueTest, within: RowSet): RowSet {
    const group = this.#group;
    const isSearched = (column: number) =>
      column === TEXT ||
      group.schema().isPath(column) ||
      group.schema().paths[column]!.parent === GIVEN_LABELS;
    const columns = group.inScope(group.columnsWith(test.clues).filter(isSearched));
    const inValues = group.rowsWhere(columns, test, within);
    if (!group.mayHave(SECTION.schemaKeys, test.clues)) return inValues;

    const schema = group.schema();
    const named = new Set(
      group.inScope(schema.where((column) => schema.isPath(column))).filter((column) => {
        group.checkpoint();
        const { key } = schema.paths[column]!;
        return key !== ELEMENT && test.accepts(key);
      }),
    );
    if (named.size === 0) return inValues;
    const accepts = (shape: string) => decodeShape(shape).columns.some((column) => named.has(column));
    return inValues.or(group.rowsWhere([SHAPE], { accepts }, within));
  }

  /** The rows that match any of these terms, which have the same field. */
  #field(terms: readonly FieldTerm[], within: RowSet): Selection {
    const { field } = terms[0]!;
    const { own, lineValues, lines, exact, unknown } = this.#fields.sources(field);
    const known = within.without(unknown);
    const selection = [
      { yes: this.#group.none, ask: within.and(unknown) },
      this.#fieldAsNamed(terms, known.without(exact)),
      this.#fieldAsNamed(terms.map(exactTerm), known.and(exact)),
    ].reduce(either);

    const alias = aliasOf(field);
    if (alias === undefined) return selection;
    const lacking = known.without(this.#fields.rowsWithValue([...own, ...lineValues, ...lines], known));
    const aliased = terms.map((term) => ({ ...term, field: alias }));
    return either(selection, this.#field(aliased, lacking));
  }

  #fieldAsNamed(terms: readonly FieldTerm[], within: RowSet): Selection {
    const group = this.#group;
    let yes = group.none;
    let ask = group.none;
    if (within.isEmpty()) return { yes, ask };
    const { own, lines } = this.#fields.sources(terms[0]!.field);
    const test = anyOf(terms, group.checkpoint);
    const timeTerm = terms.find(({ type }) => type === 'time');
    const needsLogTime = timeTerm && testOf(timeTerm).needsLogTime;
    for (const source of own) {
      const rows = within.and(source.rows);
      yes = yes.or(group.rowsWhere([source.column], storedTest(source, test), rows));
      if (needsLogTime)
        ask = ask.or(
          group.rowsWhere(
            [source.column],
            storedTest(source, { accepts: needsLogTime, acceptsTime: () => false }),
            rows,
          ),
        );
    }
    if (lines.length > 0)
      yes = yes.or(this.#inLines(terms, test, within.without(this.#fields.rowsWithValue(own, within))));
    return { yes, ask: ask.without(yes) };
  }

  /** Parses only the lines that their indexed values do not decide. */
  #inLines(terms: readonly FieldTerm[], test: ValueTest, within: RowSet): RowSet {
    const group = this.#group;
    const { lineValues, lines } = this.#fields.sources(terms[0]!.field);
    const needsLine = needsWholeLine(terms);
    let yes = group.none;
    let unclear = group.none;
    for (const { column, rows } of lineValues) {
      const candidates = within.and(rows);
      yes = yes.or(group.rowsWhere([column], test, candidates));
      if (!needsLine) continue;
      // Among many values, the word filter of the lines is the faster way to rule rows out.
      const hasFew = group.column(column).valueCount() <= FEW_VALUES;
      unclear = unclear.or(
        hasFew ? group.rowsWhere([column], { accepts: needsLine }, candidates) : candidates,
      );
    }
    for (const source of lines) {
      const rows = within.and(source.rows).or(unclear).without(yes);
      yes = yes.or(
        group.rowsWhere([source.column], lineTest(source, terms, test.clues, group.checkpoint), rows),
      );
    }
    return yes;
  }
}

function either(a: Selection, b: Selection): Selection {
  const yes = a.yes.or(b.yes);
  return { yes, ask: a.ask.or(b.ask).without(yes) };
}

function exactTerm(term: FieldTerm): FieldTerm {
  return term.type === 'contains' ? { ...term, type: 'equals' } : term;
}

/** Undefined if a term, such as a comparison, needs no particular text. */
function cluesOf(terms: readonly Term[]): Clue[] | undefined {
  const clues = terms.map((term) => {
    if ('literals' in term) return clueOf(term.literals);
    if ('range' in term) return { words: [], needle: networkNeedle(term.range) };
    return 'value' in term ? clueOf([term.value]) : undefined;
  });
  return clues.every((clue) => clue !== undefined) ? clues : undefined;
}

/** Hundreds of tests of one long value can take seconds, so the work can stop between them. */
function passesAny<Input>(
  tests: readonly ((input: Input) => boolean)[],
  input: Input,
  checkpoint: Checkpoint,
): boolean {
  for (let i = 0; i < tests.length; i++) {
    if (i % 4 === 3) checkpoint();
    if (tests[i]!(input)) return true;
  }
  return false;
}

function anyOf(terms: readonly FieldTerm[], checkpoint: Checkpoint): ValueTest {
  if (terms.some((term) => term.type === 'pattern' && term.literals.join('') === '')) return ANY_VALUE;
  const exactValues = new Set(terms.flatMap((term) => (term.type === 'equals' ? term.value : [])));
  const others = terms.filter(({ type }) => type !== 'equals').map((term) => testOf(term).accepts);
  return {
    accepts: (value) =>
      (exactValues.size > 0 && exactValues.has(value)) || passesAny(others, value, checkpoint),
    clues: cluesOf(terms),
    acceptsTime: terms.length === 1 ? testOf(terms[0]!).acceptsTime : undefined,
  };
}

/** Turns a test of values into one of the texts that a source stores. */
function storedTest({ kind, valuesOf }: ValueSource, test: ValueTest): ValueTest {
  if (kind === 'verbatim') return test;
  return {
    accepts: (stored) => valuesOf(stored).some(test.accepts),
    clues: kind === 'label' ? test.clues?.map((clue) => ({ ...clue, isEmbedded: true })) : undefined,
  };
}

/** A line must have both the name and the value. */
function lineTest(
  { member, clues }: LineSource,
  terms: readonly FieldTerm[],
  valueClues: readonly Clue[] | undefined,
  checkpoint: Checkpoint,
): ValueTest {
  const tests = terms.map((term) => testOf(term).inLine!);
  const [name] = clues ?? [];
  return {
    accepts: (text) => passesAny(tests, { member, text }, checkpoint),
    clues:
      valueClues?.map(({ words, needle }) => ({
        words: [...words, ...(name?.words ?? [])],
        needle: needle ?? name?.needle,
        isEmbedded: true,
      })) ?? clues,
  };
}
