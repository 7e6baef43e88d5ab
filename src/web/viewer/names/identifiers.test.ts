import { isProgram, keepsId, shortId } from './identifiers.ts';

const LONG = 'user_01J44XA6MA1NXHTMX3GMWYTKYY';

it.each([
  [LONG, '…WYTKYY'],
  ['usr_81', 'usr_81'],
  [`user_01J4${'😀'.repeat(6)}x`, `…${'😀'.repeat(5)}x`],
  ['user_01J44\u202eABCDE', '…\\u202eABCDE'],
])('shortens %j to its end', (id, short) => {
  expect(shortId(id)).toBe(short);
});

it.each([
  ['actor.id', undefined, true],
  ['actor.id', 'pilot', true],
  ['actor.id', 'agent', true],
  ['targets.id', 'service', true],
  ['onBehalfOf.id', 'user', true],
  ['targets.id', 'team_member', true],
  ['targets.id', undefined, true],
  ['targets.id', 'document', false],
])('keeps the identifier of whoever can act: %s of type %s', (name, type, isKept) => {
  expect(keepsId({ name, value: LONG, type })).toBe(isKept);
});

it('tells programs from people by their whole type', () => {
  const types = ['agent', 'AI agent', 'service_account', 'apiKey', 'support_agent', 'staff', 'user', ''];
  expect(types.filter((type) => isProgram({ name: 'actor.id', value: LONG, type }))).toEqual(
    types.slice(0, 4),
  );
});
