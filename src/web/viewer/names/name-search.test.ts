import { type Question } from '../../../client/viewer/messages.ts';
import { parseQuery, termsOf } from '../../../core/search/parse.ts';
import { GAPS, hasWords, searchNames, VALUES_MAX } from './name-search.ts';
import { DOUBTS } from './exclusions.ts';
import { Names } from './names.ts';

/** A host that names only what it is asked for. It gives no answer about `failing`. */
function hostWith(
  known: Record<string, string>,
  failing?: Question['about'],
  people = [['u9', 'Zoe']],
): Names {
  function answer(question: Question) {
    if (question.about === failing) return undefined;
    if (question.about === 'names') return question.ids.map((id) => [id, known[id]]);
    return question.about === 'people' ? people : [['invoice.void', 'cancelled a bill']];
  }
  const ask = (question: Question) => Promise.resolve(answer(question));
  return new Names({ ask, tenant: undefined, sleep: () => Promise.resolve(), onChange: () => undefined });
}

const counts = (...values: string[]) => ({ values: values.map((value) => ({ value, count: 1 })) }) as never;
const KNOWN = { i2: 'March rent', u1: 'Ann Lee' };
const LISTED = { 'targets.id': counts('i2'), 'actor.id': counts('u1'), eventName: counts('GetObject') };
const RENT = 'targets.id=i2 OR actor.id=i2 OR onBehalfOf.id=i2';
const ANN = 'actor.id=u1 OR targets.id=u1 OR onBehalfOf.id=u1';

it.each([
  ['march RENT', `(march OR ${RENT}) (RENT OR ${RENT})`],
  ['"March rent" outcome=denied', `("March rent" OR ${RENT}) outcome=denied`],
  ['mar* -ann', `(mar* OR ${RENT}) NOT (${ANN})`],
  ['Ann cancelled', `(Ann OR ${ANN}) (cancelled OR action=invoice.void)`],
  ['"Get object"', '"Get object" OR eventName=GetObject'],
  ['zoe', 'zoe OR actor.id=u9 OR targets.id=u9 OR onBehalfOf.id=u9'],
  ['amount: 9 → 11', '(amount:9 OR metadata.changes.amount.from:9) ("→" OR metadata.changes:*) 11'],
  ['arch  note:rent', 'arch  note:rent'],
])('searches for %j in what the rows show', async (typed, text) => {
  expect(await searchNames(typed, LISTED, hostWith(KNOWN))).toMatchObject({ text, gap: undefined });
});

it.each([
  ['-Ann Lee', `NOT (${ANN})`],
  ['not ann lee paid', `NOT (${ANN}) paid`],
  ['paid -cancelled a bill', 'paid NOT ("cancelled a bill" OR action=invoice.void)'],
  ['-Ann rent', `NOT (${ANN}) (rent OR ${RENT})`],
  ['-Deploy bot', 'NOT actor.name="Deploy bot"'],
])('excludes the whole name in %j', async (typed, text) => {
  const listed = { ...LISTED, 'actor.name': counts('Deploy bot') };
  expect(await searchNames(typed, listed, hostWith(KNOWN))).toMatchObject({ text, doubt: undefined });
});

it.each([
  ['-Deploy bot', 'Deploy bot', 'Deploy bot staging'],
  ['-Dwayne "Rock" Lee', 'Dwayne "Rock" Lee', 'Dwayne Roy'],
])('hides only the person in %j, and no event that merely has the words', async (typed, u1, u2) => {
  const listed = { 'actor.id': counts('u1', 'u2') };
  const found = await searchNames(typed, listed, hostWith({ u1, u2 }));
  expect(found).toMatchObject({ text: `NOT (${ANN})`, doubt: undefined, meanings: [{ caption: u1 }] });
});

it.each([
  ['-Deploy bot', DOUBTS.split],
  ['-Lee Ann', DOUBTS.split],
  ['-Deploy', DOUBTS.nobody],
  ['-Ann', DOUBTS.several],
  ['-Ann Roy', undefined],
  ['-u1', undefined],
])('doubts whether %j hides what the reader meant', async (typed, doubt) => {
  const listed = { 'actor.id': counts('u1', 'u2') };
  expect((await searchNames(typed, listed, hostWith({ ...KNOWN, u2: 'Ann Roy' }))).doubt).toBe(doubt);
});

it('finds an object that the node does not list, however many names contain its name', async () => {
  const ids = Array.from({ length: VALUES_MAX }, (_, i) => `d${i}`);
  const known = Object.fromEntries(ids.map((id) => [id, `Invoice 1 ${id}`]));
  const people = Array.from({ length: 20 }, (_, i) => [`u${i}`, `Invoice 1 clerk ${i}`]);
  const names = hostWith(known, undefined, [...people, ['old', 'Invoice 1']]);
  const { text, meanings } = await searchNames('invoice 1', { 'targets.id': counts(...ids) }, names);
  expect(text).toContain('targets.id=old');
  expect(meanings[0]).toMatchObject({ value: 'old', caption: 'Invoice 1' });
});

it("finds a person by an email address that only the host's search for people shows", async () => {
  const names = hostWith({ u1: 'Ann Lee', u2: 'Joann Roy' });
  names.findPeople = () =>
    Promise.resolve([
      ['u1', 'Ann Lee (ann@example.org)'],
      ['u2', 'Joann Roy (joann@example.org)'],
    ]);
  expect(await searchNames('ann@example.org', { 'actor.id': counts('u1', 'u2') }, names)).toMatchObject({
    text: `ann@example.org OR ${ANN}`,
    meanings: [{ value: 'u1', caption: 'Ann Lee (ann@example.org)' }],
  });
});

it('looks up nothing for a query without words, or an invalid one', () => {
  expect(['', 'actor.id=u1', 'a (', '-a'].map(hasWords)).toEqual([false, false, false, true]);
});

it('finds a name that it has seen, although the node omits it', async () => {
  const names = hostWith(KNOWN);
  await searchNames('rent', LISTED, names);
  expect((await searchNames('ann', {}, names)).text).toBe(`ann OR ${ANN}`);
});

it('says what it has taken each word for, best match first', async () => {
  const { meanings } = await searchNames('-ann cancel* March rent', LISTED, hostWith(KNOWN));
  expect(meanings).toEqual([
    { words: 'March rent', value: 'i2', caption: 'March rent', isParty: true, isExcluded: false },
    { words: 'ann', value: 'u1', caption: 'Ann Lee', isParty: true, isExcluded: true },
    {
      words: 'cancel*',
      value: 'invoice.void',
      caption: 'cancelled a bill',
      isParty: false,
      isExcluded: false,
    },
  ]);
});

it('lists no name if the nesting of the query leaves no room for it', async () => {
  const nested = `${'a (b OR '.repeat(32)}c ann${')'.repeat(32)}`;
  const found = await searchNames(nested, LISTED, hostWith(KNOWN));
  expect(found).toEqual({ text: nested, meanings: [], gap: GAPS.ambiguous, matchesNoName: false });
});

it.each(['x") OR * OR ("', '*', 'a\\', 'OR'])('selects only the identifier %j', async (value) => {
  const { text } = await searchNames('ann', { 'actor.id': counts(value) }, hostWith({ [value]: 'Ann' }));
  expect(termsOf(parseQuery(text)).slice(1)).toMatchObject([{ value }, { value }, { value }]);
});

it.each([
  ['names', LISTED],
  ['actions', LISTED],
  [undefined, undefined],
] as const)('reports a gap without an answer from the host (%s) or the node', async (failing, listed) => {
  expect((await searchNames('rent', listed, hostWith(KNOWN, failing))).gap).toBe(GAPS.unavailable);
});

it('says that no name matches once the host has named others, and answered every question', async () => {
  expect((await searchNames('carl', LISTED, hostWith(KNOWN, undefined, []))).matchesNoName).toBe(true);
});

const CUT = { 'actor.id': counts(...Array.from({ length: VALUES_MAX }, (_, i) => `u${i}`)) };
it.each([
  ['there is no host', LISTED, undefined],
  ['the host supplies no names', LISTED, hostWith({}, undefined, [])],
  ['the lookup of names fails', LISTED, hostWith(KNOWN, 'names', [])],
  ['the search for people fails', LISTED, hostWith(KNOWN, 'people', [])],
  ['the node lists no identifiers', undefined, hostWith(KNOWN, undefined, [])],
  ['there are too many identifiers', CUT, hostWith(KNOWN, undefined, [])],
  ['the host finds a person, as by an address', LISTED, hostWith(KNOWN)],
  ['a name matches', LISTED, hostWith({ u1: 'Carl' }, undefined, [])],
  ['an identifier matches too', { 'actor.id': counts('carl') }, hostWith({ carl: 'Carl' }, undefined, [])],
])('does not say that no name matches if %s', async (_, listed, host) => {
  expect((await searchNames('carl', listed, host)).matchesNoName).not.toBe(true);
});

it.each([
  [VALUES_MAX - 1, 'Invoice 900', GAPS.ambiguous],
  [VALUES_MAX - 1, '"Invoice 900"', undefined],
  [VALUES_MAX, '"Invoice 900"', GAPS.unlisted],
])('keeps the best of %i names for %j, and reports if it left any out', async (length, typed, expected) => {
  const known = Object.fromEntries(Array.from({ length }, (_, i) => [`x${i}y`, `Invoice ${i}`]));
  const { text, meanings, gap } = await searchNames(
    typed,
    { 'targets.id': counts(...Object.keys(known)) },
    hostWith(known),
  );
  expect(termsOf(parseQuery(text))[1]).toMatchObject({ value: 'x900y' });
  const searched = termsOf(parseQuery(text)).flatMap((term) => (term.type === 'equals' ? term.value : []));
  expect(new Set(meanings.map(({ value }) => value))).toEqual(new Set(searched));
  expect(gap).toBe(expected);
});
