// Every proof goes through JSON and the real verifier.
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { NATIVE, signedLog } from '../../../testutils/fixtures/signed-log.ts';
import {
  append,
  erasureRequest,
  openState,
  retentionRequest,
  secretRequest,
  START,
} from '../../../testutils/fixtures/test-state.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { encodeU64 } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { indexKey } from '../../core/protocol/labels.ts';
import { chainIdOf } from '../../core/protocol/proofs/chain-query.ts';
import { chainRequest, type ChainQuery } from '../../core/protocol/proofs/chain-verify.ts';
import { verifyList } from '../../core/protocol/proofs/list-proof.ts';
import { formatSignedSnapshot } from '../../core/protocol/proofs/proof.ts';
import { verifyReceipt } from '../../../testutils/fixtures/verify-receipt.ts';
import { formatReceipt } from '../../core/protocol/proofs/receipt.ts';
import { signSnapshot } from '../../core/protocol/proofs/sign-snapshot.ts';
import { seekKey } from './balloon-rows.ts';
import { draftChain } from './chains/chain-prover.ts';
import { proveReceipt, createProver } from './prover.ts';
import { formatChain, formatList } from '../../../testutils/fixtures/responses.ts';
import { verifyChain } from '../../../testutils/fixtures/run-query.ts';

const { signer, trust } = signedLog([]);
const now = START + 1000;
const repeated = <Item>(length: number, item: Item): Item[] => Array.from({ length }, () => item);

/** Version 0 is the tenant secret. */
async function openLog() {
  const log = await openState();
  await append(log, secretRequest);
  const sign = (version: number) => signSnapshot(log.balloon, version, signer);
  const prover = createProver(log, sign);
  async function chain(query: ChainQuery) {
    const { proof, snapshot } = await prover.chain(chainRequest(query));
    return verifyChain(
      formatChain({ proof, signedSnapshot: sign(snapshot.version) }),
      { ...query, now },
      trust,
    );
  }
  async function list(from: number, at?: number) {
    const query = { from, detail: 'payloads', now } as const;
    const { proof, snapshot } = await prover.list(query, at);
    return verifyList(formatList({ proof, signedSnapshot: sign(snapshot.version) }), query, trust, NATIVE)
      .entries;
  }
  return { log, prover, sign, chain, list, acme: log.tenantOf('acme') };
}

it('serves random chain queries like a scan, while the log grows', async () => {
  const random = seededRandom(1);
  const { log, chain, acme } = await openLog();
  const model: { version: number; time: number; tenant: string | undefined; labels: string[] }[] = [];
  let time = START;
  async function grow(length: number): Promise<void> {
    time += random.below(2);
    const tenants = Array.from({ length }, () => random.pick([undefined, 'acme']));
    const labels = tenants.map(() => ['common', 'rare'].filter((_, i) => random.chance(i ? 0.05 : 0.7)));
    const { versionFirst } = await append(
      log,
      payloadRequest(repeated(length, 'x'), { tenants, labels }),
      time,
    );
    model.push(
      ...labels.map((own, i) => ({ version: versionFirst + i, time, tenant: tenants[i], labels: own })),
    );
  }
  for (let i = 0; i < 40; i++) await grow(1 + random.below(25));
  const pair = (base: number, span: number) =>
    [random.below(span), random.below(span)]
      .sort((a, b) => a - b)
      .map((one) => (random.chance(0.5) ? base + one : undefined));
  for (let i = 0; i < 35; i++) {
    const [from, to] = pair(0, model.length + 20);
    const [since, until] = pair(START - 2, time - START + 5);
    const tenant = random.pick([undefined, acme]);
    const label = random.pick([undefined, 'common', 'rare', 'absent']);
    const order = random.pick(['asc', 'desc'] as const);
    const expected = model
      .filter((event) => event.tenant === tenant?.name && (!label || event.labels.includes(label)))
      .filter((event) => event.time >= (since ?? 0) && event.time <= (until ?? Infinity))
      .map(({ version }) => version)
      .filter((version) => version >= (from ?? 0) && version <= (to ?? Infinity));
    const found: number[] = [];
    let query: ChainQuery | undefined = {
      tenant,
      label,
      order,
      from,
      to,
      since,
      until,
      limit: 30 + random.below(70),
    };
    while (query) {
      const page = await chain(query);
      expect(page.count).toBe(expected.length);
      found.push(...page.events.filter(({ status }) => status === 'present').map(({ version }) => version));
      query = page.next;
      await grow(1);
    }
    expect(order === 'asc' ? found : found.reverse()).toEqual(expected);
  }
});

it.each([1, 64, 65, 129])('counts from every position of a chain of %i', async (length) => {
  const { log, chain } = await openLog();
  await append(log, payloadRequest(repeated(length, 'x')));
  for (let from = 1; from <= length + 1; from++)
    expect((await chain({ from, limit: 0 })).count).toBe(length + 1 - from);
});

it('finds a page of 50 and both its bounds in at most 66 rounds of reads', () => {
  const { state } = signedLog([payloadRequest(repeated(400, 'x'))]);
  for (const order of ['asc', 'desc'] as const) {
    for (let from = 0; from < 140; from += 13) {
      for (const to of [undefined, from + 9, 257, 300, 386]) {
        const rounds = [...draftChain(state, { order, from, to, limit: 50 })];
        expect(rounds.length).toBeLessThanOrEqual(66);
      }
    }
  }
});

it('reads the shortest chain, with payloads only for matches', async () => {
  const { log, chain } = await openLog();
  await append(log, payloadRequest(repeated(4, 'x'), { labels: [['a'], ['a', 'b'], ['a'], ['b']] }));
  const { read, events } = await chain({ chains: [{ label: 'a' }, { label: 'b' }], match: [['a'], ['b']] });
  expect([read, events.map(({ payload }) => payload?.length)]).toEqual([1, [undefined, 1]]);
});

it('gives one error for every wrong head, and pins only batch ends', async () => {
  const { log, prover } = await openLog();
  await append(log, payloadRequest(['a', 'b'], { tenants: ['acme', undefined] }));
  await append(log, payloadRequest(['c']));
  await prover.chain({ at: 2, head: 2 });
  for (const head of [0, 1, 3, 99])
    await expect(prover.chain({ at: 2, head })).rejects.toThrow('the head is not an event of this chain');
  await expect(prover.list({ from: 0 }, 1)).rejects.toThrow('not the end of a batch');
});

it('proves erasures, also those after the pinned snapshot or during the read', async () => {
  const { log, list } = await openLog();
  await append(log, payloadRequest(['a', 'b'], { tenants: ['acme', 'acme'] }));
  await log.flush();
  const [during] = await Promise.all([list(1), append(log, erasureRequest(1, 1, 'acme'))]);
  for (const page of [during, await list(1, 2), (await list(1)).slice(0, 2)])
    expect(page.map(({ status }) => status)).toEqual(['erased', 'present']);
});

it('serves the tenant secret only through its chain', async () => {
  const { list, chain } = await openLog();
  expect((await list(0))[0]!.payload).toBeUndefined();
  expect((await chain({ kind: KIND['tenant-secret'] })).events[0]!.payload).toEqual(secretRequest.events![0]);
});

it('shortens a page of large payloads instead of omitting them', async () => {
  const { log, list } = await openLog();
  await append(log, payloadRequest([2 ** 20, 400_000, 400_000, 400_000].map((length) => 'x'.repeat(length))));
  expect((await list(1)).map(({ status }) => status)).toEqual(['present']);
  expect((await list(2)).map(({ status }) => status)).toEqual(['present', 'present']);
});

it('returns the original receipt for a retry after a policy change', async () => {
  const { log, sign, acme } = await openLog();
  const key = new Uint8Array(16).fill(3);
  const request = payloadRequest(repeated(40, 'x'), {
    key,
    writer: 'app',
    labels: repeated(40, ['a']),
    tenants: repeated(40, 'acme'),
  });
  const first = await append(log, request);
  await append(log, retentionRequest({ lifetimeMs: 5 }));
  const retry = await append(log, { ...request, seed: new Uint8Array(16) }, now);
  const events = repeated(40, {
    payloadDigest: request.eventDigests.slice(0, 32),
    isPayloadSent: true,
    labels: ['a'],
    tenant: acme,
  });
  const query = { events, now, idempotencyKey: key, credential: 'app', lifetimeMinMs: Infinity };
  for (const [outcome, at] of [
    [first, 40],
    [retry, 41],
  ] as const) {
    const json = {
      versions: [1, 40],
      receipt: formatReceipt(proveReceipt(log, outcome, at)),
      signedSnapshot: formatSignedSnapshot(sign(at)),
    };
    expect(verifyReceipt(json, query, trust, NATIVE).events).toHaveLength(40);
  }
});

it('leaves the verification of payloads to the client', async () => {
  const { log, chain } = await openLog();
  await append(log, payloadRequest(['a']));
  const read = () => Promise.resolve([{ version: 1, payload: Uint8Array.of(1), labels: [] }]);
  Object.assign(log.payloads, { read });
  await expect(chain({})).rejects.toMatchObject({ code: 'payload-mismatch' });
});

it('detects a corrupt seek row', () => {
  const { state, chain } = signedLog([payloadRequest(repeated(130, 'x'))]);
  const codes = () => (['asc', 'desc'] as const).map((order) => codeOf(() => chain({ order, limit: 1 })));
  expect(codes()).toEqual(['accepted', 'accepted']);
  state.values.write([
    { type: 'put', key: seekKey(indexKey(hash, chainIdOf(hash, {}, undefined)), 0), value: encodeU64(65) },
  ]);
  expect(codes()).toEqual(['store-corrupt', 'store-corrupt']);
});
