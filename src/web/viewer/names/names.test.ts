import { setImmediate as settle } from 'node:timers/promises';
import { type Question } from '../../../client/viewer/messages.ts';
import { portableHash } from '../../../core/crypto/hash.ts';
import { labelDigest } from '../../../core/protocol/labels.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { suggestByName } from './captions.ts';
import { Names } from './names.ts';

const tenant = { name: 'acme', key: new Uint8Array(16).fill(1) };

function open(answers: Partial<Record<Question['about'], unknown>>) {
  const questions: Question[] = [];
  const waits: number[] = [];
  const names = new Names({
    tenant,
    ask: (question) => Promise.resolve(questions.push(question) && answers[question.about]),
    sleep: (ms) => Promise.resolve(void waits.push(ms)),
    onChange: () => undefined,
  });
  return { names, questions, waits };
}

/** Reads like a page does: once, and again after the answer. */
async function shown<Value>(read: () => Value): Promise<Value> {
  read();
  await settle();
  return read();
}

it('shows more of identifiers that have one name and the same end', async () => {
  const ids = ['staff_berlin_000042', 'staff_munich_000042', 'staff_munich_000043', 'staff_vienna_000042'];
  const { names } = open({ names: ids.map((id, i) => [id, i < 3 ? 'Anna Berg' : 'Jo Lind']) });
  const read = () => ids.map((id) => names.nameOf(id) && names.shortIdOf(id));
  expect(await shown(read)).toEqual(['…erlin_000042', '…unich_000042', '…000043', '…000042']);
});

it('asks once for each identifier, in batches, until it forgets them', async () => {
  const { names, questions } = open({ names: [['u149', 'Ann']] });
  const read = () => Array.from({ length: 150 }, (_, i) => names.nameOf(`u${i}`)).filter(Boolean);
  expect(await shown(read)).toEqual([]);
  expect(await shown(read)).toEqual(['Ann']);
  await shown(read);
  expect(questions.map((question) => 'ids' in question && question.ids.length)).toEqual([100, 50]);
  names.forget();
  expect(read()).toEqual([]);
});

it('asks again after a pause if the host gives no answer', async () => {
  const answers = {};
  const { names, waits } = open(answers);
  const read = () => [names.nameOf('u1'), names.titles().get('a')];
  read();
  await settle();
  expect(waits.filter((ms) => ms >= 5_000)).toHaveLength(2);
  Object.assign(answers, { names: [['u1', 'Ann']], actions: [['a', 'acted']] });
  expect(await shown(read)).toEqual(['Ann', 'acted']);
});

it.each([
  ['Ann\n\t Lee\u2028', 'Ann Lee'],
  ['\u202eAnn\0', '\\u202eAnn\\u0000'],
  ['x'.repeat(101), `${'x'.repeat(100)}…`],
  [' ', undefined],
  [{ type: 'img' }, undefined],
])('reduces the name %j to a printable line', async (name, expected) => {
  const { names } = open({ names: [null, 7, ['__proto__', name]] });
  expect(await shown(() => names.nameOf('__proto__'))).toBe(expected);
});

it('recognises one action by its label digest, and takes no identifier for one', async () => {
  const { names } = open({ actions: ['a', 'b', 'u1', 'actor.id:u1'].map((action) => [action, 'title']) });
  const actionOf = (...labels: string[]) =>
    names.actionOf({ labelDigests: labels.map((label) => labelDigest(portableHash, label, tenant)) });
  expect(await shown(() => actionOf('actor.id:u1', 'action:a'))).toBe('a');
  expect(actionOf('actor.id:u1', 'action:c')).toBeUndefined();
  expect(actionOf('action:a', 'action:b')).toBeUndefined();
});

it.each([
  ['Ann L', ''],
  ['outcome=denied Ann L ', 'outcome=denied '],
  ['bob OR "Ann L"', 'bob OR '],
])('replaces the name in %j with the identifier', async (typed, before) => {
  const { names, questions } = open({ people: [['u1', 'Ann Lee']] });
  expect(await suggestByName(names, typed)).toEqual([
    { brief: 'u1', caption: 'Ann Lee', query: `${before}(actor.id=u1 OR targets.id=u1 OR onBehalfOf.id=u1)` },
  ]);
  expect(questions[0]).toEqual({ about: 'people', text: 'Ann L', withObjects: false });
});

it.each(['a', 'actor.id=u1', 'note:"to Ann', 'note:"to Ann"', 'Ann OR'])(
  'suggests nobody for %j',
  async (typed) => {
    expect(await suggestByName(open({ people: [['u1', 'Ann']] }).names, typed)).toEqual([]);
  },
);

it('lets no identifier add terms to the query', async () => {
  const value = 'x") OR * OR ("';
  const [suggestion] = await suggestByName(open({ people: [[value, 'Ann']] }).names, 'Ann');
  expect(parseQuery(suggestion!.query)).toMatchObject({ operands: [{ value }, { value }, { value }] });
});
