import { openAgentIdentity, type AgentIdentity } from '../../../agents/runtime/identity.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { type AgentState, type Member } from '../../gossip/members.ts';
import { reportAgents } from './agents.ts';
import { diagnoseAgents } from './diagnose-agents.ts';

const LOG = { origin: 'example.org/log', vkey: 'example.org/log+0+A' };
const auditor = openAgentIdentity(undefined, 'auditor0');
const impostor = openAgentIdentity(undefined, 'auditor0');

const member = (state: Partial<AgentState> = {}, { verifier }: AgentIdentity = auditor): Member => ({
  id: encodeHex(verifier.publicKey),
  name: 'auditor0',
  addresses: [],
  vkeys: [LOG.vkey],
  qedUrls: [],
  agent: { role: 'auditor', health: 'ready', open: [], time: 2_000, ...state },
});

const stored = (kind: string, more: object = {}) => ({
  alert: {
    ...{ kind, subject: 'log', message: 'text', time: 1_000, log: LOG.origin },
    agent: { name: 'auditor0', vkey: auditor.vkey },
    ...more,
  },
});

/** `body` is the store's response to GET /alert, or its failure. */
async function judge(members: readonly Member[] | undefined, body: unknown) {
  const alerts = () => (body instanceof Error ? Promise.reject(body) : Promise.resolve(body));
  const gossipView = () => members && { members: () => members, idOf: encodeHex };
  return diagnoseAgents(await reportAgents(LOG, { gossipView, mirrors: [{ name: 'store', alerts }] }));
}

it.each<[string, Member[] | undefined, unknown, string[]]>([
  ['nothing if everything was checked', [member()], [], []],
  ['nothing for a resolved outage', [member()], [stored('outage'), 'junk'], []],
  ['a node without gossip', undefined, [], ['no-agents']],
  ['that no agent is connected', [], [], ['no-agents']],
  ['that only a publisher is connected', [member({ role: 'publisher' })], [], ['no-agents']],
  ['that the only agent watches another log', [{ ...member(), vkeys: ['other'] }], [], ['no-agents']],
  ['unfinished checks', [member({ health: 'degraded' })], [], ['agent-degraded']],
  ['an open alert of a ready agent', [member({ open: ['lag'] })], [], ['agent-degraded']],
  [
    'a recent alert of an absent agent',
    [member({}, impostor)],
    [stored('stale', { time: 8e15 })],
    ['agent-degraded'],
  ],
  ['nothing for an old alert of an absent agent', [member({}, impostor)], [stored('stale')], []],
  ['a mirror that stores no alerts', [member()], undefined, ['alerts-unavailable']],
  ['an unreachable store', [member()], new Error('refused'), ['alerts-unavailable']],
  ['a malformed response of a store', [member()], {}, ['alerts-unavailable']],
  ['announced tampering', [member({ health: 'tampering' })], [], ['tampering']],
  ['stored tampering after its agent has stopped', [], [stored('tampering')], ['tampering', 'no-agents']],
  [
    'tampering that is newer than the announcement',
    [member({ time: 5 })],
    [stored('tampering')],
    ['tampering'],
  ],
  ['tampering although another key denies it', [member({}, impostor)], [stored('tampering')], ['tampering']],
  ['nothing for acknowledged tampering', [member()], [stored('tampering')], []],
  ['no tampering with another log', [], [stored('tampering', { log: 'other' })], ['no-agents']],
])('reports %s', async (_name, members, body, codes) => {
  const { tampering, warnings } = await judge(members, body);
  expect([...tampering, ...warnings].map(({ code }) => code)).toEqual(codes);
});

it('lists tampering first, however many alerts follow it', async () => {
  const flood = Array.from({ length: 100 }, (_, at) =>
    stored('lag', { subject: `${at % 50}`, time: 5_000 + at }),
  );
  const { alerts, alertsOmitted } = await judge([], [stored('tampering'), ...flood]);
  expect(alerts?.slice(0, 2)).toMatchObject([{ kind: 'tampering' }, { time: 5_099 }]);
  expect([alerts?.length, alertsOmitted]).toEqual([20, 31]);
});

it('distinguishes unknown alerts from none', async () => {
  expect((await judge([], new Error('refused'))).alerts).toBeNull();
  expect(diagnoseAgents({ message: 'timeout' })).toMatchObject({ alerts: null, warnings: [{}] });
});
