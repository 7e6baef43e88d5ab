import { signAlert, type Alert } from '../../../../agents/runtime/alerts/alerts.ts';
import { openAgentIdentity, type AgentIdentity } from '../../../../agents/runtime/identity.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { formatVkey } from '../../../core/crypto/vkey.ts';
import { type AgentState, type HeardMember } from '../../gossip/members.ts';
import { splitView } from '../../../core/verify/evidence/evidence.ts';
import { reportAgents } from './agents.ts';
import { diagnoseAgents } from './diagnose-agents.ts';

function forkOf(seed: number) {
  const [one, other] = [1, 2].map((byte) => signedLog([[new Uint8Array(32).fill(byte)]], { seed }));
  const { log } = one!.trust;
  return {
    log,
    evidence: splitView(log, one!.signedSnapshot(0).checkpoint, other!.signedSnapshot(0).checkpoint),
  };
}

const { log, evidence } = forkOf(1);
const LOG = { origin: log.name, vkey: formatVkey(log) };
const auditor = openAgentIdentity(undefined, 'auditor0');
const impostor = openAgentIdentity(undefined, 'auditor0');
const stranger = openAgentIdentity(undefined, 'auditor0');
const isConfigured = (id: string) => id !== encodeHex(stranger.verifier.publicKey);
const byStranger = { agent: { name: 'auditor0', role: 'auditor', vkey: stranger.vkey } };

const member = (state: Partial<AgentState> = {}, { verifier }: AgentIdentity = auditor): HeardMember => ({
  silentMs: 0,
  id: encodeHex(verifier.publicKey),
  name: 'auditor0',
  addresses: [],
  vkeys: [LOG.vkey],
  qedUrls: [],
  agent: { role: 'auditor', health: 'ready', open: [], time: 2_000, ...state },
});

function stored(kind: Alert['kind'], more: Partial<Alert> = {}, signer = auditor) {
  const alert = {
    kind,
    subject: 'log',
    message: 'text',
    time: 1_000,
    log: LOG.origin,
    repeats: 0,
    agent: { name: 'auditor0', role: 'auditor', vkey: auditor.vkey },
    ...more,
  };
  return { alert, note: signAlert(alert, signer) };
}

const proven = stored('tampering', { evidence });
const claim = (more: Partial<Alert> = {}, signer = auditor) =>
  stored('tampering', { time: Date.now(), ...more }, signer);

/** `body` is the store's response to GET /alert, or its failure. */
async function judge(members: readonly HeardMember[] | undefined, body: unknown) {
  const alerts = () => (body instanceof Error ? Promise.reject(body) : Promise.resolve(body));
  const gossipView = () => members && { members: () => members, idOf: encodeHex, isConfigured };
  return diagnoseAgents(await reportAgents(LOG, { gossipView, mirrors: [{ name: 'store', alerts }] }));
}

it.each<[string, HeardMember[] | undefined, unknown, string[]]>([
  ['nothing if everything was checked', [member()], [], []],
  ['nothing for a resolved outage', [member()], [stored('outage'), 'junk'], []],
  ['a node without gossip', undefined, [], ['no-agents']],
  ['that no agent is connected', [], [], ['no-agents']],
  ['that only a publisher is connected', [member({ role: 'publisher' })], [], ['no-agents']],
  ['that the only agent watches another log', [{ ...member(), vkeys: ['other'] }], [], ['no-agents']],
  ['that the only agent is a stranger', [member({}, stranger)], [], ['no-agents']],
  ['nothing for a degraded stranger', [member(), member({ health: 'degraded' }, stranger)], [], []],
  [
    "a stranger's announcement",
    [member(), member({ health: 'tampering' }, stranger)],
    [],
    ['alert-unverified'],
  ],
  [
    "a stranger's signed claim",
    [member(), member({}, stranger)],
    [claim(byStranger, stranger)],
    ['alert-unverified'],
  ],
  [
    "a stranger's evidence",
    [member(), member({}, stranger)],
    [claim({ ...byStranger, evidence }, stranger)],
    ['tampering'],
  ],
  ['unfinished checks', [member({ health: 'degraded' })], [], ['agent-degraded']],
  ['an open alert of a ready agent', [member({ open: ['lag'] })], [], ['agent-degraded']],
  [
    'a recent alert of an absent agent',
    [member({}, impostor)],
    [stored('stale', { time: Date.now() })],
    ['agent-degraded'],
  ],
  ['nothing for an old alert of an absent agent', [member({}, impostor)], [stored('stale')], []],
  ['a mirror that stores no alerts', [member()], undefined, ['alerts-unavailable']],
  ['an unreachable store', [member()], new Error('refused'), ['alerts-unavailable']],
  ['a malformed response of a store', [member()], {}, ['alerts-unavailable']],
  ['announced tampering', [member({ health: 'tampering' })], [], ['tampering']],
  ['an agent that has fallen silent', [{ ...member(), silentMs: 31_000 }], [], ['agent-degraded']],
  ['proven tampering after its agent has stopped', [], [proven], ['tampering', 'no-agents']],
  ['an unsigned claim', [member()], [{ alert: claim().alert }], ['alert-unverified']],
  ['a claim signed by another key', [member()], [claim({}, impostor)], ['alert-unverified']],
  [
    'a claim with the note of another alert',
    [member()],
    [{ ...claim(), note: proven.note }],
    ['alert-unverified'],
  ],
  ['a claim of an unknown agent', [member({}, impostor)], [claim()], ['alert-unverified']],
  [
    'evidence against another key',
    [member({}, impostor)],
    [claim({ evidence: forkOf(2).evidence })],
    ['alert-unverified'],
  ],
  ['nothing for an old unverified claim', [member()], [claim({ time: 1 }, impostor)], []],
  ['nothing for an unverified claim in the future', [member()], [claim({ time: 8e15 }, impostor)], []],
  [
    'tampering that a forgery follows',
    [member({ time: 5 })],
    [stored('tampering'), claim({ time: 9_000 }, impostor)],
    ['tampering'],
  ],
  [
    'tampering that is newer than the announcement',
    [member({ time: 5 })],
    [stored('tampering')],
    ['tampering'],
  ],
  ['tampering although another key denies it', [member({}, impostor)], [proven], ['tampering']],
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
  const { alerts, alertsOmitted } = await judge([], [proven, ...flood]);
  expect(alerts?.slice(0, 2)).toMatchObject([{ kind: 'tampering' }, { time: 5_099 }]);
  expect([alerts?.length, alertsOmitted]).toEqual([20, 31]);
});

it('distinguishes unknown alerts from none', async () => {
  expect((await judge([], new Error('refused'))).alerts).toBeNull();
  expect(diagnoseAgents({ message: 'timeout' })).toMatchObject({ alerts: null, warnings: [{}] });
});

it('does not let the name of a stranger read like the state of a confirmed agent', async () => {
  const name = 'a (ready, heard 1 s ago), b';
  const { agents } = await judge([{ ...member({}, stranger), name: name.padEnd(512, 'b') }], []);
  expect(agents).toMatchObject([{ name: 'a__ready__heard_1_s_ago___b'.padEnd(64, 'b') }]);
  expect((await judge([{ ...member(), name }], [])).agents).toMatchObject([{ name }]);
});

it('does not deny that witnesses check a node without gossip', async () => {
  const { notes } = diagnoseAgents(await reportAgents(LOG, { witnesses: {} }));
  expect(notes).toEqual([expect.stringContaining('has witnesses')]);
});
