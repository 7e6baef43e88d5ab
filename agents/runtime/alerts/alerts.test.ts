// Alerts are signed, deduplicated and delivered to each receiver independently.
import { parseVkey, type Verifier } from '../../../src/core/crypto/vkey.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { memoryDisk, openMemoryStore, type MemoryDisk } from '../../../src/server/storage/memory.ts';
import { alertUrl, openAlerts, signAlert, type Alert, type Alerts } from './alerts.ts';
import { openAgentIdentity } from '../identity.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { keyOfSeed } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { openNote } from '../../../src/core/crypto/note.ts';

const identity = openAgentIdentity(undefined, 'monitor0');

interface World {
  readonly posts: {
    readonly url: string;
    readonly apiKey: string | undefined;
    readonly body: { readonly alert: Alert; readonly note: string };
  }[];
  readonly raised: Alert[];
  failing: Set<string>;
  /** The status with which the receivers reject any body that contains this text. */
  rejection?: { readonly text: string; readonly status: number };
  cases?: readonly string[];
  alertsMax?: number;
  isDiskFull?: boolean;
  now: number;
  readonly disk: MemoryDisk;
}

const world = (): World => ({ posts: [], raised: [], failing: new Set(), now: 1_000, disk: memoryDisk() });
const open: Alerts[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((one) => one.close()));
});

async function start(at: World, urls: readonly string[] = ['http://store:8888']): Promise<Alerts> {
  const transport: Transport = (_method, url, headers, body) => {
    if (at.failing.has(url)) return Promise.reject(new Error('ECONNREFUSED'));
    if (at.rejection && new TextDecoder().decode(body).includes(at.rejection.text))
      return Promise.resolve({ status: at.rejection.status, headers: {}, bytes: new Uint8Array(0) });
    at.posts.push({
      url,
      apiKey: headers['api-key'],
      body: JSON.parse(new TextDecoder().decode(body)) as World['posts'][number]['body'],
    });
    return Promise.resolve({ status: 200, headers: {}, bytes: new Uint8Array(0) });
  };
  const store = openMemoryStore(at.disk);
  const alerts = await openAlerts({
    store: {
      ...store,
      write: (...args) => (at.isDiskFull ? Promise.reject(new Error('ENOSPC')) : store.write(...args)),
    },
    urls,
    storeKey: 'key of the stores',
    transport,
    identity,
    name: 'monitor0',
    role: 'monitor',
    log: () => 'example.org/log',
    onRaised: (alert) => at.raised.push(alert),
    onFailure: () => undefined,
    openCases: () => at.cases ?? [],
    alertsMax: at.alertsMax,
    now: () => at.now,
    jitter: () => 0,
    quietMs: 500,
  });
  open.push(alerts);
  return alerts;
}

const outage = { kind: 'outage', subject: 'http://log', message: 'no response' } as const;

it('delivers a signed note that matches the plain alert', async () => {
  const at = world();
  (await start(at)).raise({
    ...outage,
    kind: 'tampering',
    code: 'consistency-mismatch',
    evidence: { a: 'x\n\ny' },
  });
  await until('the alert arrives', () => at.posts.length === 1);
  const { url, body } = at.posts[0]!;
  expect(url).toBe('http://store:8888/alert');
  expect(openAlert(body.note, parseVkey(body.alert.agent.vkey))).toEqual(body.alert);
  expect(body.alert).toMatchObject({ kind: 'tampering', log: 'example.org/log', time: 1_000, repeats: 0 });
  const outsider = openAgentIdentity(undefined, 'monitor0');
  expect(codeOf(() => openAlert(body.note, outsider.verifier))).toBe('note-unsigned');
  const forged = body.note.replace('"tampering"', '"lag"');
  expect(codeOf(() => openAlert(forged, identity.verifier))).toBe('signature-invalid');
});

it('deduplicates by kind and subject and counts repeats', async () => {
  const at = world();
  const alerts = await start(at);
  for (let i = 0; i < 5; i++) alerts.raise(outage);
  alerts.raise({ ...outage, subject: 'other' });
  alerts.raise({ ...outage, kind: 'lag' });
  at.now += 600;
  alerts.raise(outage);
  alerts.raise(outage);
  alerts.clear('outage', outage.subject);
  alerts.raise(outage);
  expect(at.raised.map(({ kind, subject, repeats }) => `${kind} ${subject} ${repeats}`)).toEqual([
    'outage http://log 0',
    'outage other 0',
    'lag http://log 0',
    'outage http://log 4',
    'outage http://log 0',
  ]);
  alerts.clear('lag', outage.subject);
  expect(alerts.stats()).toMatchObject({
    raised: { tampering: 0, inconsistent: 0, stale: 0, outage: 4, lag: 1 },
    open: { tampering: 0, inconsistent: 0, stale: 0, outage: 2, lag: 0 },
  });
});

it('retries an unreachable receiver without blocking others', async () => {
  const at = world();
  at.failing.add('http://hook/x');
  const alerts = await start(at, ['http://hook/x', 'http://store:8888']);
  alerts.raise(outage);
  alerts.raise({ ...outage, subject: 'b' });
  await until('the store has both', () => at.posts.length === 2);
  expect(alerts.stats().waiting).toBe(2);
  at.failing.clear();
  await until('the hook has both', () => at.posts.length === 4);
  expect(at.posts.slice(2).map(({ url, body }) => `${url} ${body.alert.subject}`)).toEqual([
    'http://hook/x http://log',
    'http://hook/x b',
  ]);
});

it('sends the store API key to stores but not to webhooks', async () => {
  const at = world();
  (await start(at, ['http://store:8888', 'https://hooks.example.org/x'])).raise(outage);
  await until('both receive the alert', () => at.posts.length === 2);
  expect(Object.fromEntries(at.posts.map(({ url, apiKey }) => [url, apiKey]))).toEqual({
    'http://store:8888/alert': 'key of the stores',
    'https://hooks.example.org/x': undefined,
  });
});

it('delivers pending alerts after a restart', async () => {
  const at = world();
  at.failing.add('http://store:8888/alert');
  const alerts = await start(at);
  alerts.raise(outage);
  await alerts.close();
  open.pop();
  at.disk.holder = undefined;
  at.failing.clear();
  await start(at);
  await until('the alert arrives', () => at.posts.length === 1);
});

it.each([
  ['http://store:8888', 'http://store:8888/alert'],
  ['http://store:8888/', 'http://store:8888/alert'],
  ['https://hooks.example.org/services/x?y=1', 'https://hooks.example.org/services/x?y=1'],
])('sends alerts for %s to %s', (url, endpoint) => {
  expect(alertUrl(url)).toBe(endpoint);
});

it('persists the agent key or generates an ephemeral one', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    const path = `${directory}/agent_key.pem`;
    const first = openAgentIdentity(path, 'auditor0');
    expect(openAgentIdentity(path, 'auditor0').vkey).toBe(first.vkey);
    expect(openAgentIdentity(undefined, 'auditor0').vkey).not.toBe(first.vkey);
    expect(first.verifier.name).toMatch(/^qed\.agent\/auditor0\/[0-9a-f]{8}$/);
  }));

it('signs alerts in a form that cannot be a checkpoint', () => {
  const alert: Alert = {
    ...outage,
    log: null,
    agent: { name: 'a', role: 'b', vkey: 'c' },
    time: 1,
    repeats: 0,
  };
  const note = signAlert(alert, { ...identity, privateKey: keyOfSeed(1) });
  expect(note.startsWith('qed alert v1\n{')).toBe(true);
});

it('sends only the kind of oversized evidence and keeps the rest locally', async () => {
  const at = world();
  const alerts = await start(at);
  const evidence = { kind: 'false-batch', steps: Array.from({ length: 10_000 }, () => 'a step of many') };
  alerts.raise({ ...outage, kind: 'tampering', evidence });
  await until('the alert arrives', () => at.posts.length === 1);
  expect(at.posts[0]?.body.alert.evidence).toEqual({ kind: 'false-batch', isTooLarge: true });
  expect(at.raised[0]?.evidence).toBe(evidence);
});

it.each([400, 413])('omits evidence that a receiver rejects with %d, and continues', async (status) => {
  const at = { ...world(), rejection: { text: 'padding', status } };
  const alerts = await start(at);
  alerts.raise({ ...outage, kind: 'tampering', evidence: { kind: 'split-view', note: 'padding' } });
  alerts.raise(outage);
  await until('both alerts arrive', () => at.posts.length === 2);
  const { alert, note } = at.posts[0]!.body;
  expect(alert).toMatchObject({ kind: 'tampering', evidence: { kind: 'split-view', isTooLarge: true } });
  expect(openAlert(note, parseVkey(alert.agent.vkey))).toEqual(alert);
});

/** Verifies the note as a receiver would, and returns the alert. */
function openAlert(note: string, agent: Verifier): unknown {
  const [header, json] = openNote(note, [agent]).text.split('\n');
  expect(header).toBe('qed alert v1');
  return JSON.parse(json!);
}

it('keeps an alert open through a flood of others that resolve', async () => {
  const alerts = await start(world(), []);
  alerts.raise({ kind: 'inconsistent', subject: 'log rules', message: 'invalid batch' });
  const subjects = Array.from({ length: 1_000 }, (_, i) => `node ${i}`);
  for (const subject of subjects) alerts.raise({ ...outage, subject });
  for (const subject of subjects) alerts.clear('outage', subject);
  expect(alerts.stats().open).toMatchObject({ inconsistent: 1, outage: 0 });
});

it('reports alerts that a receiver has lost, and repeats the open cases', async () => {
  const at: World = { ...world(), failing: new Set(['http://store:8888/alert']), alertsMax: 8 };
  const alerts = await start(at);
  at.cases = ['tampering-history.json'];
  for (let i = 0; i < 18; i++) alerts.raise({ ...outage, subject: `node ${i}` });
  await new Promise((resolve) => setImmediate(resolve));
  at.failing.clear();
  const subjects = () => at.posts.map(({ body }) => `${body.alert.kind} ${body.alert.subject}`);
  await until('the open cases', () => subjects().includes('tampering open cases'));
  expect(subjects()).toContain('lag alerts');
});

it('delivers waiting and new alerts, once each, after its disk has failed', async () => {
  const at = world();
  at.failing.add('http://store:8888/alert');
  const alerts = await start(at);
  for (const subject of ['a', 'b']) alerts.raise({ ...outage, subject });
  await until('they are stored', () => alerts.stats().waiting === 2);
  at.isDiskFull = true;
  alerts.raise({ ...outage, kind: 'tampering', subject: 'c' });
  at.failing.clear();
  await until('they arrive', () => at.posts.length >= 3);
  expect(at.posts.map(({ body }) => body.alert.subject).sort()).toEqual(['a', 'b', 'c']);
  await until('none waits', () => alerts.stats().waiting === 0);
});
