// The C2SP tlog-witness client against conforming and faulty witnesses.
import { codeOf, codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { NATIVE, witness as cosignerOf } from '../../../../testutils/fixtures/signed-log.ts';
import { mlDsaWitness } from '../../../../testutils/fixtures/ml-dsa-witness.ts';
import { logOf } from '../../../../testutils/fakes/stub-log.ts';
import {
  parseIncremental,
  parseSignedSnapshot,
  type SignedSnapshot,
} from '../../../core/protocol/proofs/proof.ts';
import { openCheckpoint, openCosignatures } from '../../../core/crypto/checkpoint.ts';
import { decodeBase64, decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { parsePolicy, thresholdPolicy } from '../../../core/crypto/policy.ts';
import { formatLine } from '../../gossip/snapshots.ts';
import { checkConsistency } from '../../../core/trees/history/verify.ts';
import { withLines } from './cosigning.ts';
import {
  checkWitnessPolicy,
  classifyResponse,
  createWitnessClient,
  largestSnapshotBytes,
  type WitnessClientOptions,
  type WitnessReply,
} from './witness-client.ts';

const log = logOf(12);
const { log: verifier } = log.trust;
const one = cosignerOf(31);
const two = cosignerOf(32);
const three = cosignerOf(33);
const signed = (version: number): SignedSnapshot => parseSignedSnapshot(log.signedSnapshot(version));

type Result = { readonly status: number; readonly text: string };

interface FakeWitness {
  readonly requested: string[];
  size: number;
  readonly respond: (body: string) => Promise<Result>;
}

/** A minimal conforming witness. */
function honest(cosigner: ReturnType<typeof cosignerOf>): FakeWitness {
  let root = new Uint8Array(0);
  const place: FakeWitness = {
    requested: [],
    size: 0,
    respond(body) {
      const head = body.slice(0, body.indexOf('\n\n') + 1);
      const note = body.slice(body.indexOf('\n\n') + 2);
      const [old, ...proof] = head.split('\n').slice(0, -1);
      place.requested.push(old!);
      const checkpoint = openCheckpoint(note, verifier, NATIVE.verify);
      if (old !== `old ${place.size}`) return Promise.resolve({ status: 409, text: `${place.size}\n` });
      const hashes = proof.map((line) => decodeBase64(line)!);
      const holds =
        place.size === 0
          ? hashes.length === 0
          : checkConsistency(NATIVE.hash, place.size, root, checkpoint.size, checkpoint.root, hashes);
      if (!holds) return Promise.resolve({ status: 422, text: 'no' });
      place.size = checkpoint.size;
      root = new Uint8Array(checkpoint.root);
      return Promise.resolve({ status: 200, text: cosigner.cosign(checkpoint, 1_700_000_000) });
    },
  };
  return place;
}

const policyText = `witness W1 ${one.vkey} http://one.example/w/
witness W2 ${two.vkey} http://two.example
witness W3 ${three.vkey} http://three.example
group G 2 W1 W2 W3
quorum G
`;

interface Fixture {
  readonly places: ReadonlyMap<string | undefined, FakeWitness['respond']>;
  readonly reported: string[];
  time: number;
}

function fixtureOf(...responses: FakeWitness['respond'][]): Fixture {
  const hosts = ['one.example', 'two.example', 'three.example'];
  return { places: new Map(responses.map((response, at) => [hosts[at], response])), reported: [], time: 0 };
}

function open(at: Fixture, options: Partial<WitnessClientOptions> = {}) {
  return createWitnessClient({
    policy: parsePolicy(policyText),
    async post(url, body, signal) {
      const { hostname, pathname } = new URL(url);
      expect(pathname).toBe(hostname === 'one.example' ? '/w/add-checkpoint' : '/add-checkpoint');
      const gone = new Promise<Result>((_resolve, reject) =>
        signal.addEventListener('abort', () => reject(signal.reason as Error)),
      );
      const pending = at.places.get(hostname)?.(decodeUtf8(body)!) ?? Promise.reject(new Error('refused'));
      const { status, text } = await Promise.race([pending, gone]);
      return { status, bytes: encodeUtf8(text) };
    },
    incremental: (start, end) => Promise.resolve(parseIncremental(log.incremental(start, end))),
    isOpen: false,
    everyMs: 10_000,
    onResponse: (name, outcome) => at.reported.push(`${name.slice(-1)} ${outcome}`),
    onQuorum: (outcome) => at.reported.push(outcome),
    onError: (name, error) => at.reported.push(`${name.slice(-1)} error ${error.code}`),
    now: () => at.time,
    jitter: () => 1,
    waitMs: 500,
    ...options,
  });
}

const namesIn = (version: number, lines: string): string[] =>
  openCosignatures(
    withLines(signed(version), lines).checkpoint,
    [one, two, three].map((cosigner) => cosigner.verifier),
    NATIVE.verify,
  )
    .map(({ name }) => name.slice(-1))
    .sort();

const silent: FakeWitness['respond'] = () => new Promise(() => undefined);
const down: FakeWitness['respond'] = () => Promise.reject(new Error('down'));
const responding =
  (status: number, text: string): FakeWitness['respond'] =>
  () =>
    Promise.resolve({ status, text });

it('is due again after its interval, also if the quorum was missed', async () => {
  const at = fixtureOf(honest(one).respond, down, down);
  const witnesses = open(at);
  expect(witnesses.untilDue()).toBe(0);
  expect(await codeOfPromise(witnesses.cosign(signed(3), ''))).toBe('cosignatures-missing');
  at.time = 4_000;
  expect(witnesses.untilDue()).toBe(6_000);
});

it('is always due if no witness has a URL', async () => {
  const policy = parsePolicy(`witness W ${one.vkey}\nquorum W\n`);
  const witnesses = open(fixtureOf(), { policy, isOpen: true });
  await witnesses.cosign(signed(3), '');
  expect(witnesses.untilDue()).toBe(0);
});

it('collects a quorum of cosignatures at successive sizes', async () => {
  const places = [honest(one), honest(two)];
  const at = fixtureOf(places[0]!.respond, places[1]!.respond, silent);
  const witnesses = open(at);
  for (const version of [2, 3, 3, 9])
    expect(namesIn(version, await witnesses.cosign(signed(version), ''))).toEqual(['1', '2']);
  expect(places[0]!.requested).toEqual(['old 0', 'old 3', 'old 4', 'old 4']);
  expect(at.reported.filter((word) => word === 'reached')).toHaveLength(4);
});

it('resumes from the size that a witness last cosigned, even for another leader', async () => {
  const places = [honest(one), honest(two)];
  const at = fixtureOf(places[0]!.respond, places[1]!.respond);
  await open(at).cosign(signed(4), '');
  const later = open(at);
  expect(namesIn(7, await later.cosign(signed(7), ''))).toEqual(['1', '2']);
  expect(places[0]!.requested).toEqual(['old 0', 'old 0', 'old 5']);
  await open(at).cosign(signed(9), '');
  expect(namesIn(11, await later.cosign(signed(11), ''))).toEqual(['1', '2']);
  expect(places[0]!.requested.slice(-2)).toEqual(['old 8', 'old 10']);
});

it('renews the cosignatures of a whole quorum for a heartbeat', async () => {
  const slow = honest(two);
  const at = fixtureOf(honest(one).respond, async (body) => {
    await new Promise(setImmediate);
    return slow.respond(body);
  });
  const witnesses = open(at, { waitMs: 60_000 });
  const lines = await witnesses.cosign(signed(4), '');
  const renewed = (await witnesses.cosign(signed(4), lines)).slice(lines.length);
  expect(namesIn(4, renewed)).toEqual(['1', '2']);
});

it('counts existing cosignatures', async () => {
  const at = fixtureOf(honest(one).respond, silent, silent);
  const carried = two.cosign({ origin: verifier.name, size: 4, root: signed(3).snapshot.historyDigest }, 7);
  expect(namesIn(3, await open(at).cosign(signed(3), carried))).toEqual(['1', '2']);
});

it('publishes nothing without a quorum unless fail-open is set', async () => {
  const at = fixtureOf(honest(one).respond, silent, down);
  expect(await codeOfPromise(open(at).cosign(signed(3), ''))).toBe('cosignatures-missing');
  expect(at.reported).toContain('missed');
  expect(namesIn(4, await open(at, { isOpen: true }).cosign(signed(4), ''))).toEqual(['1']);
});

it('backs off from an unresponsive witness until it recovers', async () => {
  const place = honest(three);
  let isUp = false;
  let requests = 0;
  const at = fixtureOf(honest(one).respond, honest(two).respond, (body) => {
    requests += 1;
    return isUp ? place.respond(body) : Promise.reject(new Error('down'));
  });
  const witnesses = open(at, { policy: thresholdAll() });
  const times: number[] = [];
  for (at.time = 0; at.time <= 20_000; at.time += 500) {
    const before = requests;
    await witnesses.cosign(signed(3), '').catch(() => undefined);
    if (requests > before) times.push(at.time);
  }
  expect(times).toEqual([0, 1000, 3000, 7000, 15_000]);
  expect(at.reported.filter((word) => word === '3 error unreachable')).toHaveLength(1);
  isUp = true;
  at.time = 40_000;
  expect(namesIn(3, await witnesses.cosign(signed(3), ''))).toEqual(['1', '2', '3']);
});

function thresholdAll() {
  return parsePolicy(policyText.replace('group G 2', 'group G all'));
}

it.each<[number, string, number, WitnessReply]>([
  [200, '', 3, { kind: 'cosigned' }],
  [409, '0\n', 3, { kind: 'wrong-old-size', size: 0 }],
  [409, '8\n', 3, { kind: 'wrong-old-size', size: 8 }],
  [409, '5\n', 8, { kind: 'wrong-old-size', size: 5 }],
  [409, '9\n', 3, { kind: 'ahead', size: 9 }],
  [409, '9\n', 8, { kind: 'ahead', size: 9 }],
  [409, '8\n', 8, { kind: 'other-history' }],
  [409, 'another root', 8, { kind: 'other-history' }],
  [422, '9\n', 3, { kind: 'other-history' }],
  [409, '3\n', 3, { kind: 'error' }],
  [409, 'another root', 3, { kind: 'error' }],
  [403, '9\n', 8, { kind: 'error' }],
])('classifies %i %j, for a request from size %i to 8, as %j', (status, body, oldSize, reply) => {
  expect(classifyResponse(status, body, oldSize, 8)).toEqual(reply);
});

describe('a witness response', () => {
  const other = one.cosign({ origin: verifier.name, size: 3, root: new Uint8Array(32) }, 1);
  const foreign = three.cosign({ origin: verifier.name, size: 4, root: signed(3).snapshot.historyDigest }, 1);
  it.each<[string, FakeWitness['respond'], string]>([
    ['nothing', responding(200, ''), 'signature-invalid'],
    ['no signature line', responding(200, 'thanks\n'), 'signature-invalid'],
    ['a cosignature of another checkpoint', responding(200, other), 'signature-invalid'],
    ["another witness's cosignature", responding(200, foreign), 'signature-invalid'],
    ['a hundred and one lines', responding(200, foreign.repeat(101)), 'signature-invalid'],
    ['bad request', responding(400, 'what?'), 'server-failed'],
    ['forbidden', responding(403, 'no'), 'server-failed'],
    ['an unknown log', responding(404, 'no'), 'server-failed'],
    ['no consistency', responding(422, 'no'), 'server-failed'],
    ['a conflict without a size', responding(409, 'another tree'), 'server-failed'],
    ['a conflict with a non-canonical size', responding(409, '03\n'), 'server-failed'],
    ['a conflict with a size that is ahead', responding(409, '99\n'), 'server-failed'],
    ['a redirection', responding(302, ''), 'server-failed'],
    ['too many requests', responding(429, ''), 'unreachable'],
    ['a failure', responding(500, 'x\u0007y'), 'unreachable'],
  ])('is rejected and not counted: %s', async (_name, response, code) => {
    const at = fixtureOf(response, honest(two).respond, down);
    expect(await codeOfPromise(open(at).cosign(signed(3), ''))).toBe('cosignatures-missing');
    expect(at.reported).toContain(`1 error ${code}`);
  });

  it('is retried up to three attempts if the size keeps changing', async () => {
    let requests = 0;
    const at = fixtureOf(
      () => Promise.resolve({ status: 409, text: `${(requests += 1)}\n` }),
      honest(two).respond,
    );
    await open(at)
      .cosign(signed(9), '')
      .catch(() => undefined);
    expect(requests).toBe(3);
  });

  it('has lines from other signers filtered out', async () => {
    const place = honest(one);
    const at = fixtureOf(async (body) => {
      const { status, text } = await place.respond(body);
      return { status, text: foreign + text };
    }, honest(two).respond);
    expect(namesIn(3, await open(at).cosign(signed(3), ''))).toEqual(['1', '2']);
  });
});

it.each([
  ['have cosigned more', responding(409, '20\n'), '20'],
  ['have cosigned another history', responding(422, 'no'), 'other'],
])('trusts witnesses that %s only if the rest cannot form a quorum', async (_what, response, seen) => {
  const foreign: string[] = [];
  const onConflict = (what: number | 'other', name: string): Promise<void> =>
    Promise.resolve(void foreign.push(`${name.slice(-1)} ${what}`));
  const attacker = fixtureOf(response, honest(two).respond, honest(three).respond);
  expect(namesIn(2, await open(attacker, { onConflict }).cosign(signed(2), ''))).toEqual(['2', '3']);
  expect(foreign).toEqual([]);
  const both = fixtureOf(response, response, honest(three).respond);
  expect(await codeOfPromise(open(both, { onConflict }).cosign(signed(2), ''))).toBe('cosignatures-missing');
  expect(foreign).toEqual([`2 ${seen}`]);
});

it('queries each witness before signing, and ignores forgeable rejections', async () => {
  const ahead = honest(one);
  await ahead.respond(`old 0\n\n${signed(9).checkpoint}`);
  const foreign: unknown[] = [];
  const at = fixtureOf(ahead.respond, honest(two).respond, responding(404, 'who?'));
  const witnesses = open(at, { onConflict: (...what) => Promise.resolve(void foreign.push(what)) });
  const query = (version: number) =>
    Promise.all(
      witnesses
        .sources({ size: version + 1, checkpoint: signed(version).checkpoint })
        .map((source) => codeOfPromise(source.query(new AbortController().signal))),
    );
  expect(await query(5)).toEqual(['accepted', 'accepted', 'server-failed']);
  // One of three witnesses could be malicious, so this does not stop the log.
  expect(foreign).toEqual([]);
  expect(await query(10)).toEqual(['accepted', 'accepted', 'server-failed']);
});

it('rejects an unsatisfiable policy', () => {
  const check = (text: string) => codeOf(() => checkWitnessPolicy(parsePolicy(text), verifier, 1));
  expect(check(policyText)).toBe('accepted');
  expect(check(`log ${log.signer.vkey}\n${policyText}`)).toBe('accepted');
  expect(check(`log ${logOf(1, 2).signer.vkey}\n${policyText}`)).toBe('accepted');
  expect(check(policyText.replace('http://two.example', 'ftp://two.example'))).toBe('option-malformed');
  expect(check(policyText.replace('http://two.example', 'two.example'))).toBe('option-malformed');
  expect(codeOf(() => checkWitnessPolicy(thresholdPolicy([one.verifier], 1), verifier, 1))).toBe('accepted');
});

describe('a witness with two keys', () => {
  const second = mlDsaWitness(1, one.verifier.name);
  const both = {
    ...one,
    cosign: (...signing: Parameters<typeof one.cosign>) => one.cosign(...signing) + second.cosign(...signing),
  };
  const policyOf = (threshold: string) =>
    parsePolicy(`witness A ${one.vkey} http://one.example/w/
witness B ${second.vkey} http://one.example/w
group G ${threshold} A B
quorum G
`);

  it('is called once for both cosignatures', async () => {
    const place = honest(both);
    const at = fixtureOf(place.respond);
    const witnesses = open(at, { policy: policyOf('all') });
    for (const version of [2, 9])
      expect((await witnesses.cosign(signed(version), '')).match(/^— /gm)).toHaveLength(2);
    expect(place.requested).toEqual(['old 0', 'old 3']);
    expect(at.reported).toEqual(['1 cosigned', 'reached', '1 cosigned', 'reached']);
  });

  it.each([
    ['any', 'accepted'],
    ['all', 'cosignatures-missing'],
  ])('counts only for the key that it uses, and reports the other once: %s', async (threshold, code) => {
    const at = fixtureOf(honest(one).respond);
    const witnesses = open(at, { policy: policyOf(threshold) });
    for (const version of [2, 9])
      expect(await codeOfPromise(witnesses.cosign(signed(version), ''))).toBe(code);
    expect(at.reported.filter((line) => line.includes('error'))).toEqual(['1 error signature-invalid']);
  });

  it('reports a conflict for both keys', async () => {
    const conflicts: unknown[] = [];
    const onConflict = (seen: unknown) => Promise.resolve(void conflicts.push(seen));
    const witnesses = open(fixtureOf(responding(422, 'no')), { policy: policyOf('any'), onConflict });
    expect(await codeOfPromise(witnesses.cosign(signed(2), ''))).toBe('cosignatures-missing');
    expect(conflicts).toEqual(['other']);
  });
});

describe('the size of a cosigned snapshot', () => {
  const large = [1, 2, 3, 4].map((seed) => mlDsaWitness(seed, `example.net/"witness-${seed}"`));
  const policyOf = (count: number, url = 'http://one.example') =>
    parsePolicy(
      `${large
        .slice(0, count)
        .map(({ vkey }, at) => `witness W${at} ${vkey} ${url}\n`)
        .join('')}quorum none\n`,
    );

  it.each([
    [3, 1, 'accepted'],
    [3, 7, 'accepted'],
    [3, 15, 'option-malformed'],
    [4, 1, 'option-malformed'],
    [1, 31, 'accepted'],
  ])('with %i ML-DSA-44 keys and %i nodes is %s', (keys, nodes, code) => {
    expect(codeOf(() => checkWitnessPolicy(policyOf(keys), verifier, nodes))).toBe(code);
  });

  it('leaves out keys without a URL, whose lines are never collected', () => {
    expect(codeOf(() => checkWitnessPolicy(policyOf(4, ''), verifier, 1))).toBe('accepted');
  });

  it('is bounded closely for the largest log', () => {
    const { snapshot } = signed(3);
    const head = { origin: verifier.name, size: Number.MAX_SAFE_INTEGER, root: snapshot.historyDigest };
    const lines = [cosignerOf(1, 'n'.repeat(64)), ...large.slice(0, 3)].map(({ cosign }) => cosign(head, 1));
    const line = formatLine({
      snapshot: { ...snapshot, version: head.size - 1, time: Number.MAX_SAFE_INTEGER },
      audit: Array.from({ length: 53 }, () => head.root),
      checkpoint: log.signer.signCheckpoint(head) + lines.join(''),
    });
    const slack = largestSnapshotBytes(policyOf(3), verifier, 1) - Buffer.byteLength(line);
    expect(slack).toBeGreaterThanOrEqual(0);
    expect(slack).toBeLessThan(200);
  });
});

describe('a startup query', () => {
  const alone = parsePolicy(`witness W1 ${one.vkey} http://one.example/w/\nquorum W1\n`);
  const sized = (version: number) => ({ size: version + 1, checkpoint: signed(version).checkpoint });
  const { signal } = new AbortController();
  let conflicts: unknown[];
  const onConflict = (seen: number | 'other'): Promise<void> => Promise.resolve(void conflicts.push(seen));
  beforeEach(() => {
    conflicts = [];
  });

  it('reports no conflict if it overlaps a publication of the same checkpoint', async () => {
    const witnesses = open(fixtureOf(honest(one).respond), { policy: alone, onConflict });
    const [, lines] = await Promise.all([
      witnesses.sources(sized(3))[0]!.query(signal),
      witnesses.cosign(signed(3), '').catch(() => ''),
    ]);
    expect(conflicts).toEqual([]);
    expect(namesIn(3, lines)).toEqual(['1']);
  });

  it('completes after a larger checkpoint was published', async () => {
    const place = honest(one);
    const witnesses = open(fixtureOf(place.respond), { policy: alone, onConflict });
    await witnesses.cosign(signed(7), '');
    await witnesses.sources(sized(3))[0]!.query(signal);
    expect(place.requested).toEqual(['old 0', 'old 4']);
    expect(conflicts).toEqual([8]);
  });

  it('fails, so that it is retried, if a reported size cannot be checked yet', async () => {
    const witnesses = open(fixtureOf(responding(409, '20\n')), {
      policy: alone,
      onConflict: () => Promise.reject(new Error('no leader')),
    });
    await expect(witnesses.sources(sized(3))[0]!.query(signal)).rejects.toThrow('no leader');
  });

  it.each([
    ['a larger tree', responding(409, '999\n')],
    ['another history', responding(422, 'no')],
  ])('of a lagging node does not believe one witness that reports %s', async (_what, malicious) => {
    const ahead = honest(one);
    await ahead.respond(`old 0\n\n${signed(9).checkpoint}`);
    const witnesses = open(fixtureOf(ahead.respond, malicious, down), { onConflict });
    for (const source of witnesses.sources(sized(3)).slice(0, 2)) await source.query(signal);
    // The node has this size once it has caught up.
    expect(conflicts).toEqual([10]);
  });
});
