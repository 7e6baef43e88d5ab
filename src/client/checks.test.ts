// Verdicts under a policy, against a busy log: its responses are never cosigned, and it has always
// grown by the time it publishes a cosigned snapshot.
import { INDEX_NOT_CHECKED } from '../verify/index-reliance.ts';
import { codeOf, codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { digestOf, jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { formatSignedSnapshot } from '../protocol/proofs/proof.ts';
import { type Trust } from '../protocol/proofs/verify.ts';
import { encodeHex, concatAll } from '../crypto/encoding.ts';
import { addSignatures } from '../crypto/note.ts';
import { thresholdPolicy } from '../crypto/policy.ts';
import { createClient, openSession, type Client, type ClientOptions } from './client.ts';
import { type TransportResponse } from './transport/transport.ts';
import { verifyFile, type FileRequest } from './verify-file.ts';
import { eraseEvents } from '../features/erasure/service.ts';
import { linesOf, verifySaved } from '../../testutils/fixtures/saved-proof.ts';
import { type SavedKind } from '../verify/saved/replay.ts';
import { erasureProof } from './erasure/proof.ts';

const cosigner = witness(51);
const eventDigest = digestOf('paid');
let api: TestApi;
let trust: Trust;
let files: Record<SavedKind | 'tlog-proof', string>;

async function publish(): Promise<TransportResponse> {
  await api.node.writer.add({ key: undefined, eventDigests: digestOf('other') });
  const signed = api.node.reader.latest().signedSnapshot;
  const head = {
    origin: trust.log.name,
    size: signed.snapshot.version + 1,
    root: signed.snapshot.historyDigest,
  };
  const checkpoint = addSignatures(signed.checkpoint, cosigner.cosign(head, Math.floor(Date.now() / 1000)));
  return jsonResponse(200, { snapshots: [formatSignedSnapshot({ ...signed, checkpoint })] });
}

/** `forged` replaces the responses for some paths. */
function optionsOf(
  options: Partial<ClientOptions> = {},
  forged: Record<string, unknown> = {},
): ClientOptions {
  return {
    endpoints: ['http://log.example'],
    discover: false,
    trust,
    primitives: NATIVE,
    transport(method, url, ...rest) {
      const { pathname } = new URL(url);
      if (pathname in forged) return Promise.resolve(jsonResponse(200, forged[pathname]));
      return pathname === '/snapshots' ? publish() : injectTransport(api.app)(method, url, ...rest);
    },
    ...options,
  };
}

const clientOf = (...given: Parameters<typeof optionsOf>): Client => createClient(optionsOf(...given));

async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) all.push(item);
  return all;
}

beforeAll(async () => {
  api = await openTestApi({ storeEvents: true });
  trust = { log: api.node.identity.signer.verifier, policy: thresholdPolicy([cosigner.verifier], 1) };
  const client = clientOf();
  await client.add('first');
  const added = await client.add('paid', { labels: ['account:42'] });
  const membership = await client.membership('paid');
  const found = client.findByLabel('account:42', { keepProof: true });
  await collect(found);
  const { version } = await client.add('personal');
  await eraseEvents(api.node, { ranges: [[version, version]], reason: 'r' });
  files = {
    erasure: (await collect(erasureProof(openSession(optionsOf()), undefined, 'r', []))).join(''),
    receipt: await added.save(),
    membership: await membership.save(),
    snapshot: await (await client.snapshot()).save(),
    incremental: await (await client.incremental(0, 2)).save(),
    label: await found.save(),
    range: (await collect(client.search('').save())).join(''),
    matches: (await collect(client.search('paid').save())).join(''),
    'tlog-proof': await membership.saveTlogProof(),
  };
});
afterAll(() => api.close());

describe('a maximum age', () => {
  const maxAgeMs = 600_000;

  it.each<[string, (client: Client) => Promise<unknown>]>([
    ['add', (client) => client.add('new')],
    ['membership', (client) => client.membership('paid')],
    ['event', (client) => client.event(0)],
    ['incremental', (client) => client.incremental(0, 1)],
  ])('is verified for %s', async (name, call) => {
    expect(await call(clientOf({ maxAgeMs }))).toMatchObject({
      verdict: { status: 'verified', notChecked: name === 'membership' ? [INDEX_NOT_CHECKED] : [] },
    });
  });

  it('is not satisfied by a recent checkpoint that extends a replayed response', async () => {
    const payload = { eventDigest: encodeHex(digestOf('theft')) };
    const old: unknown = (
      await api.app.inject({ method: 'POST', url: '/proofs/membership', payload })
    ).json();
    await clientOf().add('theft');
    const client = clientOf({ maxAgeMs }, { '/proofs/membership': old });
    expect(await codeOfPromise(client.membership('theft'))).toBe('head-stale');
  });

  it('is saved with the earlier checkpoint that supplies the time', async () => {
    await api.node.writer.add({ key: undefined, eventDigests: digestOf('busy') });
    const found = await clientOf({ maxAgeMs }).snapshot();
    const lines = linesOf(await found.save());
    expect((await verifyFile(lines, {}, trust, NATIVE)).quorumTime).toEqual(expect.any(Number));
    expect((await verifyFile(lines.slice(0, -1), {}, trust, NATIVE)).quorumTime).toBeNull();
  });

  it('is rejected without a trusted key', () => {
    expect(codeOf(() => clientOf({ maxAgeMs, trust: 'none' }))).toBe('bad-request');
  });
});

it.each([1, 3, 40])('detects one missing event in an append of %i', async (count) => {
  const events = Array.from({ length: count }, (_, i) => `payment ${i}`);
  expect((await clientOf().addBulk(events)).verified).toBe(true);
  // This event is in the log, but not at the claimed version.
  const body = concatAll(events.with(Math.floor(count / 2), 'first').map(digestOf));
  const client = clientOf({
    trust: { log: trust.log },
    sendEvents: false,
    transport: (method, url, headers, _body, signal) =>
      injectTransport(api.app)(method, url, headers, body, signal),
  });
  expect(await codeOfPromise(client.addBulk(events))).toBe('receipt-mismatch');
});

it('reports a search as incomplete until it has finished', async () => {
  const found = clientOf().findByLabel('account:42');
  expect(found.verdict.status).toBe('incomplete');
  await collect(found);
  expect(found.verdict).toMatchObject({ status: 'verified', notChecked: ['freshness', INDEX_NOT_CHECKED] });
});

describe('a saved file', () => {
  const code = (...lines: (string | undefined)[]) => codeOf(() => verifySaved(lines.join(''), {}, trust));
  const unlinked = (line = '') => line.replace(/"consistency":\[.*?\]/, '"consistency":[]');

  it('satisfies the policy under which it was saved, and no other', async () => {
    const other = { ...trust, policy: thresholdPolicy([witness(52).verifier], 1) };
    for (const [kind, file] of Object.entries(files)) {
      const request = kind === 'tlog-proof' ? { eventDigest } : {};
      // A list of matches proves that they are authentic, but not that none is missing.
      const status = kind === 'matches' ? 'partial' : 'verified';
      expect(await verifyFile(file, request, trust, NATIVE)).toMatchObject({
        verified: status === 'verified',
        verdict: { status },
      });
      expect(await codeOfPromise(verifyFile(file, request, other, NATIVE))).toBe('cosignatures-missing');
    }
  });

  it('is rejected unless its quorum proof extends its snapshot', async () => {
    await api.node.writer.add({ key: undefined, eventDigests: digestOf('busy') });
    const [head, later] = linesOf(await (await clientOf().snapshot()).save());
    expect(code(head, later)).toBe('accepted');
    expect(code(head)).toBe('cosignatures-missing');
    expect(code(linesOf(files.snapshot)[0], later)).toBe('consistency-mismatch');
    expect(code(head, unlinked(later))).toBe('consistency-mismatch');
  });

  it('needs a quorum and a consistency proof for an erasure after its snapshot', async () => {
    const labels = new Array<string[]>(101).fill(['long']);
    const { versionFirst } = await clientOf().addBulk(labels.map(String), { labels });
    const found = clientOf().findByLabel('long', { keepProof: true });
    for await (const { version } of found)
      if (version === versionFirst + 100)
        await eraseEvents(api.node, { ranges: [[versionFirst, versionFirst]], reason: 'requested' });
    expect(found.verdict).toMatchObject({ status: 'verified', payloads: { present: 100, erased: 1 } });
    const lines = linesOf(await found.save());
    const [link, anchor] = lines.splice(3);
    expect(code(...lines, link, anchor)).toBe('accepted');
    expect(code(...lines, anchor)).toBe('proof-malformed');
    expect(code(...lines, link)).toBe('cosignatures-missing');
    expect(code(...lines, unlinked(link), anchor)).toBe('consistency-mismatch');
  });

  it('extends a tlog-proof to a later checkpoint in trees of any shape', async () => {
    const client = clientOf({ trust: { log: trust.log } });
    const proofs = [];
    for (let i = 0; i < 6; i++) {
      await client.add(`shape ${i}`);
      for (const event of ['first', 'shape 0', `shape ${i}`]) proofs.push(await client.membership(event));
      const { signedSnapshot } = api.node.reader.latest();
      for (const found of proofs) {
        const request = { eventDigest: found.eventDigest };
        const [text] = await collect(client.refresh(await found.saveTlogProof(), request));
        expect(verifySaved(text!, request, { log: trust.log })).toMatchObject({
          size: signedSnapshot.snapshot.version + 1,
        });
      }
    }
  });

  it.each<[keyof typeof files, FileRequest, string]>([
    ['membership', { eventDigest }, 'verified'],
    ['receipt', { eventDigest }, 'verified'],
    ['receipt', { eventDigest, version: 0 }, 'incomplete'],
    ['receipt', { label: 'account:42' }, 'incomplete'],
    ['label', { label: 'account:42' }, 'verified'],
    ['tlog-proof', { eventDigest, version: 2 }, 'verified'],
    ['tlog-proof', { eventDigest, version: 0 }, 'incomplete'],
    ['range', { eventDigest }, 'incomplete'],
    ['range', { label: 'account:42' }, 'incomplete'],
    ['membership', { label: 'account:42' }, 'incomplete'],
    ['label', { eventDigest }, 'incomplete'],
    ['snapshot', { version: 0 }, 'incomplete'],
    ['incremental', { eventDigest }, 'incomplete'],
  ])('of kind %s cannot remove a requested check (%#)', async (kind, request, status) => {
    expect(
      (await verifyFile(files[kind], { ...request, allowIncomplete: true }, trust, NATIVE)).verdict.status,
    ).toBe(status);
  });

  it('is rejected for a request of another kind', async () => {
    const json = await (await clientOf().snapshot()).save();
    expect(codeOf(() => verifySaved(json, { eventDigest }, trust))).toBe('result-incomplete');
  });
});
