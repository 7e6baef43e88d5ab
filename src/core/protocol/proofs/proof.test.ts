// Mutated and malformed proofs are rejected with the matching error code.
import { jsonMutations, ZEROS } from '../../../../testutils/adversarial/forgeries/json-mutations.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { digestBatches, digestNear, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
  formatSnapshot,
  parseIncremental,
  parseMembership,
  parseSignedSnapshot,
  parseSnapshot,
} from './proof.ts';
import {
  at,
  attackIncrementals,
  attackMemberships,
  attackSnapshots,
  FORM,
  isNullable,
} from './proof.suite.ts';

const random = seededRandom(2026);

describe('a mutated proof is rejected', () => {
  it('for every shape of membership proof', () => {
    // The keys start with the bits 000 and 001, which leaves the right half empty.
    const keys = [0x01, 0x21, 0x22, 0x81].map((byte) => new Uint8Array(32).fill(byte));
    const log = signedLog([keys.slice(0, 1), keys.slice(0, 2)]);
    const { wrong, kinds } = attackMemberships(log, keys);
    expect(wrong).toEqual([]);
    expect(kinds).toEqual(['absent, empty place', 'absent, place of another', 'present']);
  });

  it('for snapshots and incremental proofs', () => {
    const log = signedLog(digestBatches(random, [2, 1, 4]));
    expect([...attackSnapshots(log), ...attackIncrementals(log)]).toEqual([]);
  });
});

describe('parsing', () => {
  const batches = digestBatches(seededRandom(5), [3, 9]);
  const log = signedLog(batches);
  const present = log.membership(batches[0]![0]!);
  const absent = log.membership(new Uint8Array(32));
  const { signedSnapshot: signed } = present;
  const incremental = log.incremental(2, 11);

  it('round-trips', () => {
    for (const json of [present, absent]) expect(formatMembership(parseMembership(json))).toEqual(json);
    expect(formatSignedSnapshot(parseSignedSnapshot(signed))).toEqual(signed);
    expect(formatSnapshot(parseSnapshot(signed.snapshot))).toEqual(signed.snapshot);
    expect(formatIncremental(parseIncremental(incremental))).toEqual(incremental);
  });

  it('accepts serialised JSON and objects without a prototype', () => {
    expect(parseMembership(JSON.parse(JSON.stringify(present)))).toEqual(parseMembership(present));
    const bare = Object.assign(Object.create(null) as object, incremental);
    expect(parseIncremental(bare)).toEqual(parseIncremental(incremental));
  });

  const parsers: [string, (json: unknown) => unknown, unknown][] = [
    ['parseMembership', parseMembership, present],
    ['parseSignedSnapshot', parseSignedSnapshot, signed],
    ['parseSnapshot', parseSnapshot, signed.snapshot],
    ['parseIncremental', parseIncremental, incremental],
  ];

  it.each(parsers)('%s accepts only well-formed mutations', (_name, parse, good) => {
    for (const altered of jsonMutations(good)) {
      const { how, path, json } = altered;
      const code = codeOf(() => parse(json));
      if (code === 'proof-malformed') continue;
      expect(code).toBe('accepted');
      const isForm = FORM.includes(how) && !path.endsWith('checkpoint');
      const nulled = at(json, path) === null && isNullable(path);
      if (isForm && !nulled) expect(`${path} ${how} ${code}`).toBe(`${path} ${how} proof-malformed`);
    }
  });

  it.each(parsers)('%s rejects values of another type', (_name, parse, good) => {
    for (const [, other, form] of parsers) {
      expect(codeOf(() => other(good))).toBe(other === parse ? 'accepted' : 'proof-malformed');
      expect(codeOf(() => parse(form))).toBe(form === good ? 'accepted' : 'proof-malformed');
    }
  });

  it('enforces size limits', () => {
    const digest = encodeHex(new Uint8Array(32).fill(1));
    const long = (count: number): string[] => new Array<string>(count).fill(digest);
    const withPath = (path: unknown): unknown => ({ ...present, hyper: { path, leaf: null } });
    expect(codeOf(() => parseMembership(withPath(long(256))))).toBe('accepted');
    expect(codeOf(() => parseMembership(withPath(long(257))))).toBe('proof-malformed');
    expect(codeOf(() => parseIncremental({ ...incremental, hashes: long(64) }))).toBe('accepted');
    expect(codeOf(() => parseIncremental({ ...incremental, hashes: long(65) }))).toBe('proof-malformed');
    expect(codeOf(() => parseSignedSnapshot({ ...signed, audit: long(65) }))).toBe('proof-malformed');
    const checkpoint = 'x'.repeat(1024 * 1024);
    expect(codeOf(() => parseSignedSnapshot({ ...signed, checkpoint }))).toBe('accepted');
    expect(codeOf(() => parseSignedSnapshot({ ...signed, checkpoint: `${checkpoint}x` }))).toBe(
      'proof-malformed',
    );
  });

  it('requires null rather than zeros for an empty sibling', () => {
    const first = new Uint8Array(32).fill(0x80);
    const near = signedLog([[first, digestNear(seededRandom(1), first, 3)]]).membership(first);
    const path = near.hyper.path.map((hash) => hash ?? ZEROS);
    expect(path).toContain(ZEROS);
    const zeros = { ...near, hyper: { ...near.hyper, path } };
    expect(codeOf(() => parseMembership(near))).toBe('accepted');
    expect(codeOf(() => parseMembership(zeros))).toBe('proof-malformed');
  });

  it('reads a hostile object only once', () => {
    function* endless(): Generator<string> {
      for (;;) yield encodeHex(new Uint8Array(32));
    }
    const hashes = Object.assign([...incremental.hashes], { [Symbol.iterator]: endless });
    expect(parseIncremental({ ...incremental, hashes })).toEqual(parseIncremental(incremental));
    let reads = 0;
    const growing = new Proxy([...incremental.hashes], {
      get: (list, name): unknown => (name === 'length' ? (reads++ === 0 ? 1 : 1e9) : Reflect.get(list, name)),
    });
    expect(codeOf(() => parseIncremental({ ...incremental, hashes: growing }))).toBe('accepted');
    const throwing = Object.defineProperty({ ...incremental }, 'hashes', {
      enumerable: true,
      get: () => {
        throw new QedError('bug', 'not a verification failure');
      },
    });
    expect(codeOf(() => parseIncremental(throwing))).toBe('proof-malformed');
    const { proxy, revoke } = Proxy.revocable([], {});
    revoke();
    expect(codeOf(() => parseIncremental(proxy))).toBe('proof-malformed');
    expect(codeOf(() => parseIncremental({ ...incremental, hashes: proxy }))).toBe('proof-malformed');
  });
});
