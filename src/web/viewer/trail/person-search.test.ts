import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient, openSession } from '../../../client/client.ts';
import { PRESETS } from '../../../server/administration/label-rules/presets.ts';
import { personTerm } from './filters.ts';
import { narrowPerson } from './person-search.ts';

const RULES = {
  none: [],
  preset: PRESETS.audit,
  lacking: PRESETS.audit.filter(({ name }) => name !== 'onBehalfOf.id'),
};
const BEN = { id: 'ben "$&*' };
const SAM = { id: 'sam' };
const tenant = 'acme';

/** Under each set of rules, logs one event for each of Ben's roles, and one without him. */
function withTrail(periods: readonly (keyof typeof RULES)[], work: (api: TestApi) => Promise<void>) {
  return withApi({ api: { access: administrators('root') } }, async (api) => {
    // These rules never apply to an event of the tenant.
    await postAs(api, 'root', '/rules', { rules: RULES.lacking });
    await postAs(api, 'root', '/audit-events', { tenant: 'other', action: 'a', actor: SAM });
    for (const period of periods) {
      await postAs(api, 'root', '/rules', { rules: RULES[period] });
      for (const role of [{ actor: BEN }, { targets: [BEN] }, { onBehalfOf: BEN }, {}])
        await postAs(api, 'root', '/audit-events', { tenant, action: 'a', actor: SAM, ...role });
    }
    await work(api);
  });
}

async function chooseBen(api: TestApi, { since, ...scope }: { label?: string; since?: number } = {}) {
  const { token } = await clientOf(api, { apiKey: 'root' }).createViewerToken({ tenant, ...scope });
  const options = {
    endpoints: ['http://localhost'],
    discover: false,
    trust: api.node.identity.signer.vkey,
    transport: injectTransport(api.app),
    apiKey: token,
  };
  const text = personTerm({ name: 'actor.id', value: BEN.id });
  const narrowed = await narrowPerson(openSession(options), { text, since });
  const search = createClient(options).search(narrowed ?? text, { notes: false });
  const matches = await search.count();
  return { isNarrowed: narrowed !== undefined, matches, read: search.status.read };
}

it.each([
  [['preset'], { isNarrowed: false, matches: 3, read: 3 }],
  [['none'], { isNarrowed: false, matches: 3, read: 4 }],
  [['none', 'preset'], { isNarrowed: false, matches: 6, read: 7 }],
  [['lacking'], { isNarrowed: true, matches: 2, read: 2 }],
  [['lacking', 'preset'], { isNarrowed: true, matches: 5, read: 5 }],
  [['preset', 'lacking'], { isNarrowed: true, matches: 5, read: 5 }],
] as const)('finds every role that needs no further scan under the rules %j', (periods, expected) =>
  withTrail(periods, async (api) => expect(await chooseBen(api)).toEqual(expected)),
);

it('keeps every role for a period after the events without the rule, and for a restricted link', () =>
  withTrail(['lacking'], async (api) => {
    for (const scope of [{ since: 4e12 }, { label: 'actor.id:sam' }])
      expect(await chooseBen(api, scope)).toMatchObject({ isNarrowed: false });
  }));

it('shows one role through a restricted link', () =>
  withTrail(['preset'], async (api) => {
    for (const field of ['actor.id', 'onBehalfOf.id'])
      expect(await chooseBen(api, { label: `${field}:${BEN.id}` })).toMatchObject({ matches: 1 });
  }));
