// Protocol conformance: exact responses, concurrent requests, and a crash between persisting and
// responding.
import { hash } from 'node:crypto';
import pino from 'pino';
import { sign } from '../../src/core/crypto/ed25519-node.ts';
import { addSignatures, formatNote } from '../../src/core/crypto/note.ts';
import { openCosignatures } from '../../src/core/crypto/checkpoint.ts';
import { encodeBase64, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { type Evidence } from '../../src/core/verify/evidence/evidence.ts';
import {
  parseIncremental,
  parseSignedSnapshot,
  type SignedSnapshot,
} from '../../src/core/protocol/proofs/proof.ts';
import { parsePolicy } from '../../src/core/crypto/policy.ts';
import { createWitnessClient, type Post } from '../../src/server/runtime/publish/witness-client.ts';
import { crashDisk, memoryDisk, openMemoryStore, type MemoryDisk } from '../../src/server/storage/memory.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import {
  keyOfSeed,
  NATIVE,
  signedLog,
  witness as cosignerOf,
  type SignedLog,
} from '../../testutils/fixtures/signed-log.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { approveOwnBranch, createCosignedCheck } from './cosigned-check.ts';
import { buildWitness } from './serve.ts';
import { openWitness, type Approve, type Witness } from './witness.ts';

const log = logOf(20);
/** A log with the same key, but another history. */
const forked = signedLog(Array.from({ length: 20 }, (_, i) => [new Uint8Array(32).fill(i + 1)]));
const outsider = signedLog([[new Uint8Array(32)]], { seed: 2 });
const elsewhere = signedLog([[new Uint8Array(32)]], { origin: 'example.org/other' });
const cosigner = cosignerOf(9);
const silent = { logger: pino({ level: 'silent' }) };

interface World {
  readonly conflicts: Evidence[];
  head?: SignedSnapshot;
  readonly disk: MemoryDisk;
  now: number;
  approve: Approve | undefined;
}

const world = (): World => ({
  conflicts: [],
  disk: memoryDisk(),
  now: 1_700_000_123_456,
  approve: undefined,
});

function open(at: World, store = openMemoryStore(at.disk)): Witness {
  return openWitness({
    log: () => log.trust.log,
    cosigner,
    store,
    primitives: NATIVE,
    now: () => at.now,
    approve: at.approve && ((checkpoint) => at.approve!(checkpoint)),
    head: () => at.head,
    onConflict: (evidence) => at.conflicts.push(evidence),
  });
}

const note = (size: number, of: SignedLog = log): string => of.signedSnapshot(size - 1).checkpoint;
const emptyNote = (root: string): string =>
  log.signer.signCheckpoint({ size: 0, root: Uint8Array.from(Buffer.from(root, 'hex')) });
const EMPTY = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

const proof = (from: number, to: number, of: SignedLog = log): readonly string[] =>
  from === 0 ? [] : parseIncremental(of.incremental(from - 1, to - 1)).hashes.map(encodeBase64);

const body = (old: number | string, lines: readonly string[], checkpoint: string): Uint8Array =>
  encodeUtf8(`old ${old}\n${lines.map((line) => `${line}\n`).join('')}\n${checkpoint}`);

const grow = (from: number, to: number, of: SignedLog = log): Uint8Array =>
  body(from, proof(from, to, of), note(to, of));

const verdictOf = (evidence: Evidence) => verifyEvidence(evidence, log.trust, NATIVE);

/** A witness that has cosigned size 5. */
async function opened(at = world()): Promise<Witness> {
  const witness = open(at);
  expect((await witness.addCheckpoint(grow(0, 5))).status).toBe(200);
  return witness;
}

describe('the time of a cosignature', () => {
  async function timeOf(witness: Witness, from: number, to: number) {
    const response = await witness.addCheckpoint(from === to ? body(to, [], note(to)) : grow(from, to));
    const cosigned = addSignatures(note(to), 'lines' in response ? response.lines : '');
    return openCosignatures(cosigned, [parseVkey(cosigner.vkey)], NATIVE.verify)[0]?.time;
  }

  test('is not later than the agent has verified a larger tree', async () => {
    const at = world();
    const witness = open(at);
    for (const [size, seconds] of [
      [5, 100],
      [5, 200],
      [9, 300],
      [12, 400],
    ] as const) {
      at.head = parseSignedSnapshot(log.signedSnapshot(size - 1));
      at.now = seconds * 1000;
      witness.recordHead();
    }
    at.now = 900_000;
    expect(await timeOf(witness, 0, 5)).toBe(200);
    expect(await timeOf(witness, 5, 5)).toBe(200);
    expect(await timeOf(witness, 5, 7)).toBe(200);
    expect(await timeOf(witness, 7, 9)).toBe(300);
    expect(await timeOf(witness, 9, 12)).toBe(900);
    expect(await timeOf(witness, 12, 15)).toBe(900);
  });

  test('is not renewed by a restart', async () => {
    const at = world();
    const store = openMemoryStore(at.disk);
    await timeOf(open(at, store), 0, 5);
    at.head = parseSignedSnapshot(log.signedSnapshot(8));
    expect(await timeOf(open(at, store), 5, 5)).toBe(1);
  });
});

describe('responses', () => {
  const unsigned = note(7).replace(/\n\n[^]*$/, '\n\n');
  const rows: [name: string, body: Uint8Array, status: number, size?: number][] = [
    ['the next size', grow(5, 9), 200],
    ['the same size again', grow(5, 5), 200],
    [
      'signatures of others beside that of the log',
      body(
        5,
        proof(5, 9),
        `${note(9)}${cosignerOf(3).cosign({ origin: 'x', size: 1, root: new Uint8Array(32) }, 1)}`,
      ),
      200,
    ],
    ['a stale size', grow(0, 3), 409, 5],
    ['an old size that is not the last one', grow(4, 9), 409, 5],
    ['an old size that is not known yet', grow(6, 9), 409, 5],
    ['a size query', grow(0, 9), 409, 5],
    ['the same size, another tree', body(5, [], note(5, forked)), 422],
    ['an old size behind the new one', body(5, [], note(3)), 400],
    ['a proof of another tree', grow(5, 9, forked), 422],
    ['a proof that is too short', body(5, proof(5, 9).slice(1), note(9)), 422],
    ['a proof that is too long', body(5, [...proof(5, 9), proof(5, 9)[0]!], note(9)), 422],
    ['a proof beside the same size', body(5, [proof(5, 9)[0]!], note(5)), 422],
    ['no proof', body(5, [], note(9)), 422],
    ['another log', body(5, [], note(1, elsewhere)), 404],
    ['another key of the same name', body(5, [], note(1, outsider)), 403],
    [
      'a signature that does not verify',
      body(5, proof(5, 9), `${note(9).split('\n\n')[0]!}\n\n${note(8).split('\n\n')[1]!}`),
      403,
    ],
    [
      'only signatures of others',
      body(
        5,
        proof(5, 9),
        `${unsigned}${cosigner.cosign({ origin: 'x', size: 1, root: new Uint8Array(32) }, 1)}`,
      ),
      403,
    ],
    ['no signatures', body(5, proof(5, 9), unsigned), 400],
    ['an empty body', new Uint8Array(0), 400],
    ['no text', Uint8Array.of(0xff, 0xfe, 0x0a, 0x0a), 400],
    ['no checkpoint', encodeUtf8('old 5\n\n'), 400],
    ['no old size', encodeUtf8(`${proof(5, 9).join('\n')}\n\n${note(9)}`), 400],
    ['an old size with a zero before it', body('05', proof(5, 9), note(9)), 400],
    ['an old size beyond all', body('9007199254740992', proof(5, 9), note(9)), 400],
    ['a negative old size', body(-5, proof(5, 9), note(9)), 400],
    ['carriage returns', encodeUtf8(`old 5\r\n\r\n${note(9)}`), 400],
    ['a hash of 31 bytes', body(5, [encodeBase64(new Uint8Array(31))], note(9)), 400],
    ['base64 without its padding', body(5, [proof(5, 9)[0]!.slice(0, -1)], note(9)), 400],
    [
      '64 lines of proof',
      body(
        5,
        Array.from({ length: 64 }, () => proof(5, 9)[0]!),
        note(9),
      ),
      400,
    ],
    ['a checkpoint with a further line', body(5, proof(5, 9), extended()), 400],
  ];

  it.each(rows.map(([name, ...row]) => ({ name, row })))(
    '$name',
    async ({ row: [request, status, size] }) => {
      const response = await (await opened()).addCheckpoint(request);
      expect(response.status).toBe(status);
      expect('size' in response ? response.size : undefined).toBe(size);
    },
  );

  it('says that it has cosigned another tree of the same size, and does not blame the proof', async () => {
    const response = await (await opened()).addCheckpoint(body(5, [], note(5, forked)));
    expect(response).toEqual({ status: 422, why: 'another tree of that size was cosigned' });
  });

  it('starts at size zero and accepts only the canonical empty root', async () => {
    const witness = open(world());
    expect((await witness.addCheckpoint(body(0, [], emptyNote(EMPTY.replace('e3', 'e4'))))).status).toBe(422);
    expect((await witness.addCheckpoint(body(0, [proof(5, 9)[0]!], note(9)))).status).toBe(422);
    expect((await witness.addCheckpoint(body(0, [], emptyNote(EMPTY)))).status).toBe(200);
    expect((await witness.addCheckpoint(body(0, [], note(9)))).status).toBe(200);
    expect(witness.size()).toBe(9);
  });

  it('returns a valid cosignature line', async () => {
    const response = await (await opened()).addCheckpoint(grow(5, 9));
    if (response.status !== 200) throw new Error('not cosigned');
    expect(response.lines).toMatch(/^— example\.net\/witness9 [A-Za-z0-9+/=]+\n$/);
    const cosigned = addSignatures(note(9), response.lines);
    expect(openCosignatures(cosigned, [cosigner.verifier])).toMatchObject([
      { name: 'example.net/witness9', time: 1_700_000_123 },
    ]);
  });

  it('reports both notes for conflicting trees of one size, regardless of other fields', async () => {
    const at = world();
    const witness = await opened(at);
    await witness.addCheckpoint(body(5, [], note(5, forked)));
    await witness.addCheckpoint(body(0, [], note(5, forked)));
    expect(at.conflicts).toHaveLength(2);
    expect(verdictOf(at.conflicts[0]!)).toMatchObject({ conclusive: true });
  });

  it('reports a proof that leads from another tree, but not an invalid proof', async () => {
    const at = world();
    const witness = await opened(at);
    await witness.addCheckpoint(body(5, proof(5, 9).slice(1), note(9)));
    await witness.addCheckpoint(body(4, proof(5, 9), note(9)));
    expect(at.conflicts).toEqual([]);
    expect((await witness.addCheckpoint(grow(5, 9, forked))).status).toBe(422);
    expect(at.conflicts.map(verdictOf)).toMatchObject([{ kind: 'inconsistent', conclusive: true }]);
  });

  it('cosigns only approved checkpoints', async () => {
    const at = world();
    at.approve = () => Promise.resolve('yes');
    const witness = await opened(at);
    at.approve = () => Promise.resolve('later');
    expect((await witness.addCheckpoint(grow(5, 9))).status).toBe(503);
    at.approve = () => Promise.resolve('never');
    expect((await witness.addCheckpoint(grow(5, 9))).status).toBe(422);
    expect(witness.size()).toBe(5);
  });

  it('rejects checkpoints until the log is identified', async () => {
    const witness = openWitness({
      log: () => undefined,
      cosigner,
      store: openMemoryStore(),
      primitives: NATIVE,
      now: () => 0,
      head: () => undefined,
      onConflict: () => undefined,
    });
    expect((await witness.addCheckpoint(grow(0, 5))).status).toBe(404);
    expect(witness.size()).toBe(0);
  });
});

it('cosigns one of two concurrent requests and never regresses', async () => {
  const at = world();
  const witness = await opened(at);
  const responses = await Promise.all(
    [grow(5, 9), grow(5, 20), grow(5, 7, forked), grow(5, 9)].map((one) => witness.addCheckpoint(one)),
  );
  expect(responses.map(({ status }) => status)).toEqual([200, 409, 409, 409]);
  expect(responses.map((response) => ('size' in response ? response.size : null))).toEqual([null, 9, 9, 9]);
});

it('persists the checkpoint before responding', async () => {
  const at = world();
  await (await opened(at)).addCheckpoint(grow(5, 9));
  crashDisk(at.disk);
  const again = open(at);
  expect(again.size()).toBe(9);
  expect(await again.addCheckpoint(grow(5, 9))).toEqual({ status: 409, size: 9 });
  expect((await again.addCheckpoint(body(9, [], note(9)))).status).toBe(200);
  expect((await again.addCheckpoint(body(9, [], note(9, forked)))).status).toBe(422);
});

it('does not cosign when the write fails', async () => {
  const at = world();
  const witness = await opened(at);
  crashDisk(at.disk);
  await expect(witness.addCheckpoint(grow(5, 9))).rejects.toMatchObject({ code: 'store-closed' });
  expect(open(at).size()).toBe(5);
});

it('persists its size on disk and rejects edited state', () =>
  withTempDir(async (path) => {
    const settings = { cacheBytes: 1 << 20, writeBufferBytes: 1 << 20 };
    const store = await openLevelStore(`${path}/db`, settings);
    await open(world(), store).addCheckpoint(grow(0, 5));
    await store.close();
    const again = await openLevelStore(`${path}/db`, settings);
    expect(open(world(), again).size()).toBe(5);
    await again.write([
      { type: 'put', key: encodeUtf8(`w${log.trust.log.name}`), value: encodeUtf8(note(1, outsider)) },
    ]);
    await expect(open(world(), again).addCheckpoint(grow(0, 9))).rejects.toMatchObject({
      code: 'store-corrupt',
    });
    await again.close();
  }));

it.each([
  ['a proof from the verified head', grow(7, 9, forked), 409],
  ['an old size beyond the checkpoint', body(9, [], note(5, forked)), 400],
])('reports a fork in a request with %s', async (_name, request, status) => {
  const at = { ...world(), head: parseSignedSnapshot(log.signedSnapshot(6)) };
  expect((await (await opened(at)).addCheckpoint(request)).status).toBe(status);
  expect(at.conflicts.map((one) => verdictOf(one).conclusive)).toEqual([true]);
});

it('serves its latest checkpoint with the cosignature that it returned, also after a crash', async () => {
  const at = world();
  let store = openMemoryStore(at.disk);
  async function get(origin = log.trust.log.name) {
    const app = await buildWitness(silent, open(at, store), cosigner.vkey, () => undefined);
    const { statusCode, body: text } = await app.inject(`/${hash('sha256', origin)}/checkpoint`);
    await app.close();
    return statusCode === 200 ? text : statusCode;
  }
  expect(await get()).toBe(404);
  await open(at, store).addCheckpoint(grow(0, 5));
  const { lines } = (await open(at, store).addCheckpoint(grow(5, 9))) as { lines: string };
  await open(at, store).addCheckpoint(body(9, [], note(9, forked)));
  crashDisk(at.disk);
  store = openMemoryStore(at.disk);
  at.now += 60_000;
  expect(await get()).toBe(note(9) + lines);
  expect(await get('example.org/other')).toBe(404);
});

it('implements the tlog-witness HTTP protocol', async () => {
  const statuses: number[] = [];
  const at = world();
  const app = await buildWitness(silent, open(at), cosigner.vkey, (status) => statuses.push(status));
  const post = (payload: Uint8Array, headers = {}) =>
    app.inject({ method: 'POST', url: '/add-checkpoint', payload: Buffer.from(payload), headers });
  const cosigned = await post(grow(0, 5));
  expect([cosigned.statusCode, cosigned.body.startsWith('— ')]).toEqual([200, true]);
  const stale = await post(grow(0, 9), { 'content-type': 'text/plain' });
  expect([stale.statusCode, stale.headers['content-type'], stale.body]).toEqual([
    409,
    'text/x.tlog.size',
    '5\n',
  ]);
  const other = await post(body(5, [], note(5, forked)));
  expect([other.statusCode, other.headers['content-type']]).toEqual([422, 'text/plain; charset=utf-8']);
  expect((await post(new Uint8Array(64 * 1024))).statusCode).toBe(413);
  expect((await app.inject({ method: 'GET', url: '/add-checkpoint' })).statusCode).toBe(404);
  const vkey = (await app.inject({ method: 'GET', url: '/vkey' })).body;
  expect(parseVkey(vkey.trim())).toEqual(cosigner.verifier);
  expect(statuses).toEqual([200, 409, 422]);
  await app.close();
});

it('gives the witness client a quorum at each size and after either side restarts', async () => {
  const at = world();
  const outcomes: string[] = [];
  let app = await buildWitness(silent, open(at), cosigner.vkey, () => undefined);
  const post: Post = async (url, body) => {
    const sent = { method: 'POST', url: new URL(url).pathname, payload: Buffer.from(body) } as const;
    const { statusCode, rawPayload } = await app.inject(sent);
    return { status: statusCode, bytes: new Uint8Array(rawPayload) };
  };
  const client = () =>
    createWitnessClient({
      everyMs: 0,
      policy: parsePolicy(`log ${log.signer.vkey}\nwitness w ${cosigner.vkey} http://witness\nquorum w\n`),
      post,
      incremental: (start, end) => Promise.resolve(parseIncremental(log.incremental(start, end))),
      isOpen: false,
      onResponse: (_name, outcome) => outcomes.push(outcome),
      onQuorum: (outcome) => outcomes.push(outcome),
      onError: () => undefined,
      now: () => 0,
      jitter: () => 0,
    });
  const signed = (size: number) => parseSignedSnapshot(log.signedSnapshot(size - 1));
  const first = client();
  for (const size of [1, 5, 5, 16])
    expect(await first.cosign(signed(size), '')).toMatch(/^— example.net.witness9 /);
  at.disk.holder = undefined;
  await app.close();
  app = await buildWitness(silent, open(at), cosigner.vkey, () => undefined);
  expect(await client().cosign(signed(20), '')).toMatch(/^— example.net.witness9 /);
  expect(new Set(outcomes)).toEqual(new Set(['cosigned', 'reached']));
  await app.close();
});

/** A checkpoint with an additional line. The standard allows it, but no witness cosigns it. */
function extended(): string {
  const text = `${note(9).split('\n\n')[0]!}\nand more\n`;
  return formatNote(text, [{ ...log.trust.log, signature: sign(keyOfSeed(1), encodeUtf8(text)) }]);
}

describe('a cosigned checkpoint of size 5', () => {
  async function checked() {
    const at = world();
    const witness = await opened(at);
    const served = { log, failure: undefined as string | undefined };
    const check = createCosignedCheck({
      log: () => log.trust.log,
      head: () => at.head,
      primitives: NATIVE,
      onConflict: (evidence) => at.conflicts.push(evidence),
      latest: witness.latest,
      client: {
        incremental: (start, end) => Promise.resolve(served.log.incremental(start, end)),
        tile: () => Promise.resolve(new Uint8Array(0)),
        failover: () => undefined,
      },
      conditions: { set: (_kind, _subject, failure) => void (served.failure = failure?.code) },
    });
    async function verify(size: number, of: SignedLog, proofs = of): Promise<void> {
      at.head = parseSignedSnapshot(of.signedSnapshot(size - 1));
      served.log = proofs;
      await check();
    }
    return { at, witness, served, verify };
  }

  it.each([
    [5, 'split-view'],
    [9, 'inconsistent'],
  ])('proves a fork against a verified head of size %s', async (size, kind) => {
    const { at, verify } = await checked();
    await verify(size, forked);
    expect(at.conflicts.map(verdictOf)).toMatchObject([{ kind, conclusive: true }]);
  });

  it('is an outage until it is proven, even if the witness stays ahead', async () => {
    const { at, witness, served, verify } = await checked();
    await verify(3, log);
    expect(served.failure).toBe('version-unknown');
    await verify(9, log, forked);
    expect(served.failure).toBe('consistency-mismatch');
    await witness.addCheckpoint(grow(5, 12));
    await verify(9, log);
    expect(served.failure).toBeUndefined();
    await verify(9, log);
    expect(served.failure).toBe('version-unknown');
    await verify(12, log);
    expect([served.failure, at.conflicts]).toEqual([undefined, []]);
  });
});

it('does not cosign a fork of the verified head that extends its last cosignature', async () => {
  const at = { ...world(), head: parseSignedSnapshot(log.signedSnapshot(6)) };
  const witness = open(at);
  expect((await witness.addCheckpoint(grow(0, 7, forked))).status).toBe(422);
  expect([witness.size(), at.conflicts.length]).toEqual([0, 1]);
});

it.each([
  ['its own branch', 200, log, log, true],
  ['the other branch', 422, forked, forked, true],
  ['a branch that the log does not prove', 503, forked, log, true],
  ['any branch before it has verified a head', 503, log, log, false],
])('answers %s with %i once it knows of a fork', async (_name, status, branch, served, hasHead) => {
  const options = {
    log: () => log.trust.log,
    head: () => (hasHead ? parseSignedSnapshot(log.signedSnapshot(6)) : undefined),
    primitives: NATIVE,
    onConflict: () => undefined,
    client: {
      incremental: (start: number, end: number) => Promise.resolve(served.incremental(start, end)),
      tile: () => Promise.resolve(new Uint8Array(0)),
      failover: () => undefined,
    },
  };
  const witness = open({ ...world(), approve: approveOwnBranch(options, () => true) });
  expect((await witness.addCheckpoint(grow(0, 12, branch))).status).toBe(status);
});
