// Runs the verifier in README.md on the proofs of a real node, and on forgeries of them.
import { transformSync } from 'esbuild';
import * as crypto from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { compileFunction } from 'node:vm';
import { administrators, clientOf, postAs } from '../../testutils/fixtures/api-client.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';

type Payload = string | Buffer;
interface Proof {
  readonly exists: boolean;
  readonly version: number | null;
  readonly hyper: { readonly path: readonly (string | null)[]; readonly leaf: object | null };
}

const source = /```js\n(.+?)```/s.exec(readFileSync(join(import.meta.dirname, 'README.md'), 'utf8'))![1]!;
const loaded = {
  exports: {} as { verifyMembership: (payload: Payload, proof: unknown, vkey: string) => unknown },
};
const { code } = transformSync(source, { format: 'cjs' });
const load = compileFunction(code, ['module', 'require']) as (module: object, require: unknown) => void;
load(loaded, (name: string) => ({ 'node:crypto': crypto })[name]);

const digestOf = (payload: Payload): string => crypto.hash('sha256', payload);
const PRESENT = Array.from({ length: 21 }, (_, at) => `event ${at}`);
const ABSENT = PRESENT.map((payload) => `no ${payload}`);
/** Each looks like a node of the hyper tree whose left child is empty. */
const NODE_LIKE = Array.from({ length: 32 }, (_, at) => Buffer.alloc(64).fill(at + 1, 32));

const proofs = new Map<Payload, Proof>();
const firstProofs: Proof[] = [];
let vkey: string;
const verify = (payload: Payload, proof: unknown, key = vkey) =>
  loaded.exports.verifyMembership(payload, proof, key);

beforeAll(async () => {
  const api = await openTestApi({ api: { access: administrators('k') } });
  const client = clientOf(api, { apiKey: 'k' });
  const prove = async (payload: Payload) =>
    (await postAs(api, 'k', '/proofs/membership', { eventDigest: digestOf(payload) })).json<Proof>();
  try {
    ({ vkey } = api.node.identity.signer);
    for (const payload of PRESENT) {
      await client.add(payload);
      firstProofs.push(await prove(payload));
    }
    await client.addBulk([...NODE_LIKE, PRESENT[0]!]);
    for (const payload of [...PRESENT, ...ABSENT, ...NODE_LIKE]) proofs.set(payload, await prove(payload));
  } finally {
    await api.close();
  }
});

it('has fewer than 100 lines, and imports only node:crypto', () => {
  expect(source.split('\n').length).toBeLessThan(100);
  expect(source.match(/from '.*'/g)).toEqual(["from 'node:crypto'"]);
});

it('finds the first version of each event, in a log of any size', () => {
  const versions = [...PRESENT.keys()];
  expect(PRESENT.map((payload, at) => verify(payload, firstProofs[at]))).toEqual(versions);
  expect(PRESENT.map((payload) => verify(payload, proofs.get(payload)))).toEqual(versions);
});

it("accepts an absence with an empty slot, and with another event's leaf", () => {
  expect(new Set(ABSENT.map((payload) => proofs.get(payload)!.hyper.leaf === null)).size).toBe(2);
  for (const payload of ABSENT) expect(verify(payload, proofs.get(payload))).toBeNull();
});

/** Yields each change of one value, with its path. */
function* changesOf(value: unknown, path = ''): Generator<readonly [string, unknown]> {
  if (typeof value === 'number') yield [path, value + 1];
  else if (typeof value === 'boolean') yield [path, !value];
  else if (typeof value === 'string') {
    for (const { index, 0: line } of value.matchAll(/.+/g)) {
      const at = index + Math.max(0, line.length - 9);
      yield [path, value.slice(0, at) + (value[at] === '1' ? '2' : '1') + value.slice(at + 1)];
    }
  } else if (Array.isArray(value)) {
    const items: unknown[] = value;
    yield [path, [digestOf('more'), ...items]];
    if (items.length > 0) yield [path, items.slice(1)];
    for (const [at, item] of items.entries())
      for (const [inner, changed] of changesOf(item, path)) yield [inner, items.with(at, changed)];
  } else if (value)
    for (const [name, member] of Object.entries(value))
      for (const [inner, changed] of changesOf(member, `${path}.${name}`))
        yield [inner, { ...value, [name]: changed }];
}

it('rejects a change of any value, except the copies that it computes itself', () => {
  const accepted = new Set<string>();
  for (const [payload, proof] of proofs)
    for (const [path, forged] of changesOf(proof))
      try {
        verify(payload, forged);
        accepted.add(path);
      } catch {
        // A forgery must throw.
      }
  expect([...accepted]).toEqual([
    '.eventDigest',
    '.signedSnapshot.snapshot.version',
    '.signedSnapshot.snapshot.historyDigest',
  ]);
});

it("rejects another event's proof, and another signing key", () => {
  const [payload, other] = PRESENT as [string, string];
  expect(() => verify(payload, proofs.get(other))).toThrow('the hyper tree does not have');
  expect(() => verify(payload, proofs.get(ABSENT[0]!))).toThrow('verification failed');
  const key = crypto.generateKeyPairSync('ed25519').publicKey.export({ format: 'der', type: 'spki' });
  const otherKey = vkey.replace(/(?<=\+[0-9a-f]{8}\+).*/, key.subarray(-33).toString('base64'));
  expect(() => verify(payload, proofs.get(payload), otherKey)).toThrow('has not signed');
  expect(() => verify(payload, proofs.get(payload), `other.${vkey}`)).toThrow('not of this log');
});

it("rejects an absence that presents the event's own leaf as another's", () => {
  for (const payload of PRESENT) {
    const { hyper, version, ...rest } = proofs.get(payload)!;
    const leaf = { eventDigest: digestOf(payload), version };
    expect(() => verify(payload, { ...rest, exists: false, hyper: { ...hyper, leaf } })).toThrow(
      'proves no absence',
    );
  }
});

it('rejects an absence whose path continues through a leaf into the payload', () => {
  // The next two bits of the digest must lead right, into the digest, and then left.
  const nextBits = (payload: Buffer) =>
    (BigInt(`0x${digestOf(payload)}`) >> BigInt(254 - proofs.get(payload)!.hyper.path.length)) & 3n;
  const payload = NODE_LIKE.find((one) => nextBits(one) === 2n)!;
  const { hyper, version, ...rest } = proofs.get(payload)!;
  const tagged =
    Buffer.from('qed hyper tree leaf v1\0\0').toString('hex') + version!.toString(16).padStart(16, '0');
  const path = [payload.toString('hex', 32), tagged, ...hyper.path];
  expect(() => verify(payload, { ...rest, exists: false, hyper: { path, leaf: null } })).toThrow(
    'below a leaf',
  );
});
