// Every public entry point must reject an option that it would otherwise ignore.
import * as qed from '../../src/client/index-node.ts';
import { mountViewer } from '../../src/client/viewer/mount.ts';
import { createGateway, openLog } from '../../src/index.ts';
import { logTransport } from '../fakes/log-transport.ts';

const { trust, transport } = logTransport();
const vkey = qed.formatVkey(trust.log);
const endpoints = ['http://log.example'];
// The fake log has a fixed clock, so its receipts are incomplete.
const options = { endpoints, trust: vkey, transport, allowIncomplete: true };
const client = qed.createClient(options);
const eventDigest = new Uint8Array(32);
/** Spreading it passes the type checker, like a JavaScript caller. */
const extra: object = { policie: undefined };
const wrong = { ...trust, ...extra };
/** No directory can be created here. */
const path = '/dev/null/unused';

const untyped = (value: unknown): never => value as never;
const inheriting = (parent: object, own: object): never => untyped(Object.assign(Object.create(parent), own));

beforeAll(() => client.add('event'));

it.each<[string, () => unknown]>([
  ['createClient', () => qed.createClient({ ...options, ...extra })],
  ['the trust of createClient', () => qed.createClient({ ...options, trust: wrong })],
  ['record', () => Reflect.apply(client.record, client, [{}, extra]) as unknown],
  ['add', () => client.add('event', extra)],
  ['addBulk', () => client.addBulk(['event'], extra)],
  ['addDigests', () => client.addDigests([eventDigest], extra)],
  ['membership', () => client.membership('event', extra)],
  ['the query of membership', () => client.membership({ eventDigest, ...extra })],
  ['memberships', () => client.memberships(['event'], extra)],
  ['the query of memberships', () => client.memberships({ eventDigests: [eventDigest], ...extra })],
  ['findByLabel', () => client.findByLabel('label', extra)],
  ['list', () => client.list(extra)],
  ['search', () => client.search('', extra)],
  ['quickSearch', () => client.quickSearch('', extra)],
  ['event', () => client.event(0, extra)],
  ['createViewerToken', () => client.createViewerToken(extra)],
  ['mountViewer', () => mountViewer(untyped({}), { link: () => '', ...extra })],
  ['suggestLabels', () => client.suggestLabels('a', extra)],
  ['previewErasure', () => client.previewErasure('a', extra)],
  ['createGatewayClient', () => qed.createGatewayClient({ endpoint: endpoints[0]!, ...extra })],
  ['openLog', () => openLog({ path, ...extra })],
  ['createGateway', () => createGateway({ to: endpoints, spool: path, ...extra })],
  ['verifyMembership', () => qed.verifyMembership({}, { eventDigest, ...extra }, trust)],
  [
    'verifyIncremental',
    async () => {
      const { snapshot } = qed.parseSignedSnapshot(await client.head());
      qed.verifyIncremental({}, { start: snapshot, end: snapshot, ...extra });
    },
  ],
  ['verifyEvidence', () => qed.verifyEvidence({}, wrong)],
  ['the trust of verifySignedSnapshot', async () => qed.verifySignedSnapshot(await client.head(), wrong)],
  ['the trust of verifyFile', () => qed.verifyFile('', {}, wrong)],
])('%s rejects an unknown option', async (_, call) => {
  await expect(Promise.resolve().then(call)).rejects.toThrow('unknown option "policie"');
});

describe.each(['false', '', 0, null])('the switch value %j', (value) => {
  const send: object = { sendPayloads: value };
  it.each<[string, () => unknown]>([
    ['createClient', () => qed.createClient({ ...options, ...send })],
    ['createGateway', () => createGateway({ to: endpoints, spool: path, ...send })],
    ['stale', () => qed.createClient({ ...options, stale: untyped(value) })],
    ['findByLabel', () => client.findByLabel('label', untyped({ digestsOnly: value }))],
    ['search', () => client.search('', untyped({ system: value }))],
  ])('is rejected by %s', async (_, call) => {
    await expect(Promise.resolve().then(call)).rejects.toThrow('must be true or false');
  });
});

it.each<[string, () => unknown]>([
  ['a null trust', () => qed.createClient({ ...options, trust: untyped(null) })],
  ['a false trust', () => qed.createClient({ ...options, trust: untyped(false) })],
  ['a version in place of options', () => client.membership('event', untyped(0))],
  ['a date in place of options', () => client.findByLabel('label', untyped(new Date()))],
  ['an event together with a digest', () => client.membership({ payload: 'event', eventDigest })],
  ['one string as the tenants of a batch', () => client.addBulk(['a', 'b'], { tenants: untyped('hr') })],
  ['an unknown order', () => client.search('', { order: untyped('DESC') })],
  [
    'a hidden option',
    () => client.membership('event', Object.defineProperty({}, 'tenant', { value: 'acme' })),
  ],
  ['an inherited option of a client', () => qed.createClient(inheriting({ maxAgeMs: 1 }, options))],
  ['an empty path', () => openLog({ path: '', origin: '' })],
])('rejects %s', async (_, call) => {
  await expect(Promise.resolve().then(call)).rejects.toMatchObject({ code: 'bad-request' });
});

it('logs the bytes of any buffer view', async () => {
  const bytes = Uint8Array.of(1, 2, 3, 4);
  const { eventDigest: logged } = await client.add(new Uint16Array(bytes.buffer, 2));
  expect(logged).toEqual(qed.portableHash.digest(bytes.subarray(2)));
});

const noTenant = { tenant: undefined } as object;
const noLabel = { tenant: 'acme', label: undefined } as object;

it.each<[string, () => unknown]>([
  ['createClient', () => qed.createClient({ ...options, ...noTenant })],
  ['add', () => client.add('event', noTenant)],
  ['membership', () => client.membership('event', noTenant)],
  ['search', () => client.search('', noTenant)],
  ['findByLabel', () => client.findByLabel('label', noTenant)],
  ['list', () => client.list(noTenant)],
  ['previewErasure', () => client.previewErasure('a', noTenant)],
  ['list by label', () => client.list(noLabel)],
  ['event', () => client.event(0, noTenant)],
  ['suggestLabels', () => client.suggestLabels('', noTenant)],
  ['createViewerToken', () => client.createViewerToken(noTenant)],
  ['createViewerToken by label', () => client.createViewerToken(noLabel)],
])('%s rejects an undefined scope', async (_, call) => {
  await expect(Promise.resolve().then(call)).rejects.toThrow(/(tenant|label) is undefined/);
});
