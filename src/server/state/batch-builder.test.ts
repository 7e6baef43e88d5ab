// The builder writes headers directly. They must be those that verifiers compute one at a time.
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';
import {
  append,
  openState,
  retentionRequest,
  saltedRequest,
  secretRequest,
  START,
} from '../../../testutils/fixtures/test-state.ts';
import { concatAll, decodeUtf8, encodeHex } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { encodeHeader } from '../../core/protocol/header.ts';
import { deriveLabels } from '../../core/protocol/label-rules/derive.ts';
import { areDistinctLabels, LABEL_DIGEST_BYTES, labelDigest } from '../../core/protocol/labels.ts';
import { requestSaltKey, saltsOf } from '../../core/protocol/salt.ts';
import { effectiveRules } from '../../core/protocol/system-events/label-rules.ts';
import { expiresAtOf } from '../../core/protocol/system-events/retention.ts';
import { tenantIdOf } from '../../core/protocol/tenant.ts';
import { formatWriter } from '../../core/protocol/writer-identity.ts';
import { BatchBuilder, type BatchContext } from './batch-builder.ts';
import { type AppendRequest } from './request.ts';

const SEED = testSeed();

/** Labels have only 40 digests, one of them zero, which differ in their last byte. */
function collidingDigest(data: Uint8Array): Uint8Array {
  const digest = nativeHash.digest(data);
  if (decodeUtf8(data.subarray(0, 9)) !== 'qed label') return digest;
  return new Uint8Array(DIGEST_BYTES).with(LABEL_DIGEST_BYTES - 1, digest[0]! % 40);
}

const collidingHash: Hash = {
  digest: collidingDigest,
  digestTo: (data, out, at) => out.set(collidingDigest(data), at),
  blocks: nativeHash.blocks,
};

function randomRequest(random: Random): AppendRequest {
  const value = () => random.pick(['', 'é', 'x'.repeat(300), `${random.below(60)}`, `${random.below(60)}`]);
  const list = (lengthMax: number) => Array.from({ length: random.below(lengthMax + 1) }, value);
  const texts = Array.from({ length: 1 + random.below(6) }, () =>
    random.chance(0.1) ? 'not JSON' : JSON.stringify({ a: list(2), b: list(random.pick([3, 60])) }),
  );
  const gateway = { range: random.below(3), offset: 7, owner: random.bytes(4), saltKey: random.bytes(32) };
  const request = payloadRequest(texts, {
    ...random.pick([{ key: random.bytes(16) }, { gateway }, {}]),
    writer: random.pick(['', 'app']),
    labels: random.pick([
      undefined,
      texts.map(() => [...new Set(list(3).map((one) => `a:${one.slice(0, 9)}`))]),
    ]),
    tenants: random.pick([undefined, texts.map(() => random.pick([undefined, 'acme', 'no-rules']))]),
  });
  return { ...request, events: request.events!.map((event) => random.pick([event, event, null, undefined])) };
}

function expectedEvents({ hash, view, tenantOf, time }: BatchContext, request: AppendRequest) {
  const { gateway, seed, key, events = [] } = request;
  const saltKey = gateway?.saltKey ?? requestSaltKey(hash, seed, key);
  const link = { position: 0, previous: 0 };
  return events.map((event, i) => {
    const payload = event ?? undefined;
    const tenant = tenantOf(request.tenants?.[i]);
    const tenantId = tenantIdOf(tenant);
    const names = request.labels?.[i] ?? [];
    const digestOf = (name: string) => labelDigest(hash, name, tenant);
    const given = names.map(digestOf);
    const rules = effectiveRules(view, tenantId);
    const derived = deriveLabels({ rules, payload, given, range: gateway?.range }, digestOf);
    const header = encodeHeader({
      salt: saltsOf(hash, saltKey, (gateway?.offset ?? 0) + i, 1),
      tenantId,
      stored: payload !== undefined,
      expiresAt: payload ? expiresAtOf(view, tenantId, time) : 0,
      writer: formatWriter({ credential: request.writer, range: gateway?.range }),
      link,
      given: given.map((digest) => ({ ...link, labelDigest: digest })),
      derived: derived.map((label) => ({ ...link, ...label })),
    });
    const labels = [...names, ...derived.map(({ name }) => name)];
    return { header, isValid: areDistinctLabels(given), stored: payload ? [labels] : [] };
  });
}

it.each([
  ['SHA-256', nativeHash],
  ['a hash with collisions', collidingHash],
])(`builds the headers that a verifier expects with %s, seed ${SEED}`, async (_, hash) => {
  const log = await openState();
  const rules = ['a', 'b'].map((name) => ({ name, pointer: `/${name}`, type: 'value' }));
  await append(log, secretRequest);
  await append(log, retentionRequest({ lifetimeMs: 5000 }, 'acme'));
  await append(log, saltedRequest('rules', { rules, tenant: null }));
  await append(log, saltedRequest('rules', { rules: [], tenant: 'no-rules' }, 'no-rules'));
  expect(log.balloon.size).toBe(4);
  const context = { hash, view: log.view, tenantOf: log.tenantOf, time: START, versionFirst: 4 };
  const random = seededRandom(SEED);
  for (let round = 0; round < seedCount(25); round++) {
    const builder = new BatchBuilder(context);
    const requests = [1, 2, 3].map(() => randomRequest(random));
    const isValid = requests.map((one) => expectedEvents(context, one).every((event) => event.isValid));
    expect(requests.map((one) => builder.violation(one) === undefined)).toEqual(isValid);
    const admitted = requests.filter((_, i) => isValid[i]);
    const expected = admitted.flatMap((one) => expectedEvents(context, one));
    const { headers, payloads } = builder.build(admitted);
    expect(encodeHex(headers.bytes)).toBe(encodeHex(concatAll(expected.map(({ header }) => header))));
    expect(payloads.map(({ labels }) => labels)).toEqual(expected.flatMap(({ stored }) => stored));
  }
});

it('counts the labels of a rule by their digests', () => {
  const rules = [{ name: 'a', pointer: '', type: 'value' }] as const;
  const namesOf = (count: number): string[] => {
    const payload = Buffer.from(JSON.stringify(Array.from({ length: count }, (_, i) => i + 1)));
    // 2 and 3 collide, as do 4 and 5, and so on.
    const digestOf = (name: string) =>
      new Uint8Array(LABEL_DIGEST_BYTES).fill(1 + (Number(name.slice(2)) >> 1));
    return deriveLabels({ rules, payload, given: [] }, digestOf).map(({ name }) => name);
  };
  expect(namesOf(31)).toEqual(['a:1', ...Array.from({ length: 15 }, (_, i) => `a:${2 * i + 2}`)]);
  expect(namesOf(32)).toEqual(['qed:unindexed:a']);
});
