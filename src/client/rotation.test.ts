// Tests key rotation against an in-memory node, and against attackers who hold a retired key.
import { codeOf, codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { keyOfSeed, NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { openTestApi, testDisks, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { verifyEvidence } from '../protocol/evidence/verify.ts';
import { type Evidence } from '../protocol/evidence/evidence.ts';
import { openRotations, rotationsJson } from '../protocol/system-events/rotation.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { createLogKey } from '../crypto/log-key.ts';
import { addSignatures, formatNote, parseNote } from '../crypto/note.ts';
import { thresholdPolicy } from '../crypto/policy.ts';
import { createLogSigner, signRotation } from '../crypto/signer.ts';
import { formatSignedSnapshot } from '../protocol/proofs/proof.ts';
import { createClient, type Client, type ClientOptions } from './client.ts';
import { createVerifiedHead, type HeadStore, type SavedHead } from './verified-head.ts';
import { type Transport } from './transport.ts';
import { rotateKey } from '../features/rotation/service.ts';

const ORIGIN = 'example.org/log';
const signerOf = (seed: number) => createLogSigner(ORIGIN, keyOfSeed(seed));
const later = Date.now() + 1e9;

interface Log {
  readonly api: TestApi;
  /** Rotates to the key derived from this seed. */
  readonly rotate: (seed: number, until?: number) => Promise<void>;
}

const opened: TestApi[] = [];
afterEach(async () => {
  for (const api of opened.splice(0)) await api.close();
});

async function openLog(): Promise<Log> {
  const keys = [keyOfSeed(1)];
  const api = await openTestApi({ disks: testDisks('node0', keys), storeEvents: true });
  opened.push(api);
  return {
    api,
    async rotate(seed, until = 0) {
      keys.push(keyOfSeed(seed));
      await rotateKey(api.node, { vkey: signerOf(seed).vkey, until });
    },
  };
}

type Change = (path: string, json: Record<string, unknown>) => unknown;

/** Modifies responses in transit. */
function between(transport: Transport, change: Change): Transport {
  return async (method, url, headers, body, signal) => {
    const response = await transport(method, url, headers, body, signal);
    const json = JSON.parse(decodeUtf8(response.bytes)!) as Record<string, unknown>;
    const changed = change(new URL(url).pathname, json) ?? json;
    return { ...response, bytes: encodeUtf8(JSON.stringify(changed)) };
  };
}

function clientOf({ api }: Log, options: Partial<ClientOptions> = {}, change?: Change): Client {
  const transport = injectTransport(api.app);
  return createClient({
    endpoints: ['http://node0.example:8800'],
    discover: false,
    trust: signerOf(1).vkey,
    transport: change ? between(transport, change) : transport,
    primitives: NATIVE,
    deadlineMs: 2_000,
    ...options,
  });
}

function memoryStore(): HeadStore & { saved?: SavedHead } {
  const store: HeadStore & { saved?: SavedHead } = {
    load: () => Promise.resolve(store.saved && (JSON.parse(JSON.stringify(store.saved)) as unknown)),
    save: (head) => Promise.resolve(void (store.saved = head)),
  };
  return store;
}

const idsOf = (checkpoint: string) => parseNote(checkpoint).signatures.map(({ id }) => id);

describe('a client of a log whose key is rotated', () => {
  it('follows the rotation and persists the chain across a restart', async () => {
    const log = await openLog();
    const headStore = memoryStore();
    const rotated: string[] = [];
    const client = clientOf(log, { headStore, onRotated: (vkey) => rotated.push(vkey) });
    const first = await client.add('before');
    await log.rotate(2);
    expect(await client.membership('before')).toMatchObject({ exists: true, verified: true });
    await log.rotate(3, later);
    const added = await client.add('after');
    expect(added.verified).toBe(true);
    expect(rotated).toEqual([signerOf(2).vkey, signerOf(3).vkey]);
    expect(idsOf(added.signedSnapshot.checkpoint)).toEqual([3, 2].map((seed) => signerOf(seed).verifier.id));
    // Old snapshots are also signed with the new key.
    expect(await client.incremental(first.version, added.version)).toMatchObject({ verified: true });

    const again = clientOf(log, { headStore, onRotated: () => expect('called again').toBe('') });
    expect(await again.membership('after')).toMatchObject({ exists: true, verified: true });
    // The saved chain makes it reject new signatures by the retired key.
    const forged = createLogSigner(ORIGIN, keyOfSeed(1)).signCheckpoint({
      size: 99,
      root: new Uint8Array(32),
    });
    const deceived = clientOf(log, { headStore }, (path, json) =>
      path.startsWith('/snapshots/') ? { ...json, checkpoint: forged } : json,
    );
    expect(await codeOfPromise(deceived.snapshot())).toBe('key-retired');
  });

  it('follows ten rotations at once, from any of the keys', async () => {
    const log = await openLog();
    await clientOf(log).add('before');
    for (let seed = 2; seed <= 11; seed++) await log.rotate(seed);
    for (const seed of [1, 5, 11])
      expect(await clientOf(log, { trust: signerOf(seed).vkey }).membership('before')).toMatchObject({
        verified: true,
      });
    expect(await codeOfPromise(clientOf(log, { trust: signerOf(12).vkey }).membership('before'))).toBe(
      'note-unsigned',
    );
  });

  it('fetches rotations only once for an unknown signature line', async () => {
    const log = await openLog();
    await clientOf(log).add('an event');
    const strange = parseNote(signerOf(9).signCheckpoint({ size: 7, root: new Uint8Array(32) })).signatures;
    const paths: string[] = [];
    const client = clientOf(log, {}, (path, json) => {
      paths.push(path);
      const { checkpoint } = json;
      if (typeof checkpoint !== 'string') return json;
      const { text, signatures } = parseNote(checkpoint);
      return { ...json, checkpoint: formatNote(text, [...signatures, ...strange]) };
    });
    for (let i = 0; i < 3; i++) expect((await client.snapshot()).verified).toBe(true);
    expect(paths.filter((path) => path === '/rotations')).toHaveLength(1);
  });

  it('waits for the witness quorum before trusting a new key', async () => {
    const log = await openLog();
    await clientOf(log).add('an event');
    const cosigner = witness(20);
    const policy = thresholdPolicy([cosigner.verifier], 1);
    let isCosigned = true;
    const cosign: Change = (_path, json) => {
      const signed = (json['signedSnapshot'] ?? json) as {
        checkpoint?: string;
        snapshot: { version: number };
      };
      if (!isCosigned || signed.checkpoint === undefined) return json;
      const [origin = '', size = '', root = ''] = signed.checkpoint.split('\n');
      const checkpoint = { origin, size: Number(size), root: new Uint8Array(Buffer.from(root, 'base64')) };
      signed.checkpoint = addSignatures(signed.checkpoint, cosigner.cosign(checkpoint, 1_790_000_000));
      return json;
    };
    const trust = { log: signerOf(1).verifier, policy };
    const client = clientOf(log, { trust }, cosign);
    expect((await client.snapshot()).verified).toBe(true);
    await log.rotate(2);
    isCosigned = false;
    expect(await codeOfPromise(client.snapshot())).toBe('cosignatures-missing');
    isCosigned = true;
    expect((await client.snapshot()).verified).toBe(true);
  });
});

it('produces evidence against a log that forks during a rotation', async () => {
  const [honest, other] = [await openLog(), await openLog()];
  const headStore = memoryStore();
  for (const event of ['one', 'two', 'three']) await clientOf(honest, { headStore }).add(event);
  for (const event of ['four', 'five', 'six', 'seven']) await clientOf(other).add(event);
  await other.rotate(2);
  const found: Evidence[] = [];
  const client = clientOf(other, { headStore, onEvidence: (evidence) => found.push(evidence) });
  expect(await codeOfPromise(client.snapshot())).toBe('consistency-mismatch');
  const evidence: unknown = JSON.parse(JSON.stringify(found[0]));
  for (const seed of [1, 2])
    expect(verifyEvidence(evidence, { log: signerOf(seed).verifier }, NATIVE)).toMatchObject({
      conclusive: false,
      retiredKey: signerOf(1).vkey,
    });
  expect(codeOf(() => verifyEvidence(evidence, { log: signerOf(3).verifier }, NATIVE))).toBe('note-unsigned');
});

it('follows the rotation of a log that exceeds the maximum age', async () => {
  const log = await openLog();
  await clientOf(log).add('an event');
  await log.rotate(2);
  const now = () => Date.now() + 1e12;
  const client = clientOf(log, { maxAgeMs: 1, now, deadlineMs: 30_000 });
  expect(await codeOfPromise(client.snapshot())).toBe('head-stale');
  expect(client.trust?.log.id).toBe(signerOf(2).verifier.id);
});

it('stores the rotation and the snapshot that proved it, even if the call then fails', async () => {
  const log = await openLog();
  await clientOf(log).add('an event');
  await log.rotate(2);
  const headStore = memoryStore();
  const client = clientOf(log, { headStore }, (path, json) =>
    path === '/snapshots/latest'
      ? { ...json, checkpoint: String(json['checkpoint']).replace('\n2\n', '\n3\n') }
      : undefined,
  );
  await expect(client.snapshot()).rejects.toThrow();
  expect(headStore.saved).toMatchObject({ snapshot: { version: 1 }, rotations: [{ version: 1 }] });
  expect(await client.head()).toMatchObject({ snapshot: { version: 1 } });
});

describe('an attacker with a retired key', () => {
  it('cannot queue a snapshot behind the switch to the new key', async () => {
    const [log, fork] = [await openLog(), await openLog()];
    await clientOf(log).add('an event');
    await log.rotate(2);
    for (const event of ['one', 'two', 'three']) await clientOf(fork).add(event);
    const key = createLogKey(signerOf(1).verifier);
    const head = createVerifiedHead({ key, primitives: NATIVE, store: undefined, onEvidence: undefined });
    await head.version();
    const fetchProof = () => Promise.reject(new Error('the signature must be checked first'));
    const rotations = openRotations(rotationsJson(log.api.node.reader.rotations()), NATIVE.verify);
    const [proven, forged] = [log, fork].map(({ api }) => api.node.reader.latest().signedSnapshot);
    // `accept` checks the signature before `follow` has switched the key.
    const accepted = head.accept(forged!, -1, fetchProof);
    await head.follow(signerOf(2).verifier, rotations, proven!, fetchProof);
    expect(await codeOfPromise(accepted)).toBe('note-unsigned');
  });

  it.each([
    [Infinity, 'key-retired'],
    [1, 'retired-key-misused'],
  ])('cannot replace an old snapshot in %d responses (%s)', async (count, code) => {
    const [log, fork] = [await openLog(), await openLog()];
    await clientOf(log).add('an event');
    const forged = formatSignedSnapshot((await clientOf(fork).add('another')).signedSnapshot);
    await log.rotate(2);
    let left = count;
    const client = clientOf(log, {}, (path) => (path === '/snapshots/0' && left-- > 0 ? forged : undefined));
    await client.snapshot();
    expect(await codeOfPromise(client.snapshot(0))).toBe(code);
  });

  it('cannot redirect clients with a rotation that is a client event', async () => {
    const log = await openLog();
    const client = clientOf(log);
    await client.add('an event');
    await log.rotate(2);
    // The attacker appends a rotation as an ordinary event and re-signs the log's responses.
    const note = signRotation(ORIGIN, keyOfSeed(1), keyOfSeed(3), 0);
    const { version } = await clientOf(log, { trust: signerOf(2).vkey }).add(note);
    const attackerLog = signerOf(3);
    const signAnew: Change = (path, json) => {
      if (path === '/rotations') return rotationsJson([{ version, event: encodeUtf8(note) }]);
      const signed = (json['signedSnapshot'] ?? json) as { checkpoint?: string };
      if (signed.checkpoint === undefined) return json;
      const [, size = '', root = ''] = signed.checkpoint.split('\n');
      signed.checkpoint = attackerLog.signCheckpoint({
        size: Number(size),
        root: new Uint8Array(Buffer.from(root, 'base64')),
      });
      return json;
    };
    expect(await codeOfPromise(clientOf(log, {}, signAnew).snapshot())).toBe('query-mismatch');
  });

  it('cannot withhold a later rotation to make that key current', async () => {
    const log = await openLog();
    await clientOf(log).add('an event');
    await log.rotate(2);
    await log.rotate(3);
    const [first] = log.api.node.reader.rotations();
    const signShort: Change = (path, json) => {
      if (path === '/rotations') return rotationsJson([first!]);
      const signed = (json['signedSnapshot'] ?? json) as { checkpoint?: string };
      if (signed.checkpoint === undefined) return json;
      const [, size = '', root = ''] = signed.checkpoint.split('\n');
      signed.checkpoint = signerOf(2).signCheckpoint({
        size: Number(size),
        root: new Uint8Array(Buffer.from(root, 'base64')),
      });
      return json;
    };
    expect(await codeOfPromise(clientOf(log, {}, signShort).snapshot())).toBe('query-mismatch');
  });
});

it('accepts the quorum of a snapshot that was published before a rotation', async () => {
  const log = await openLog();
  const { signedSnapshot: old } = await clientOf(log).add('before');
  const cosigner = witness(7);
  const lines = cosigner.cosign({ origin: ORIGIN, size: 1, root: old.snapshot.historyDigest }, 1);
  const snapshots = [formatSignedSnapshot({ ...old, checkpoint: addSignatures(old.checkpoint, lines) })];
  await log.rotate(2);
  const trust = {
    log: log.api.node.identity.signer.verifier,
    policy: thresholdPolicy([cosigner.verifier], 1),
  };
  const client = clientOf(log, { trust }, (path) => (path === '/snapshots' ? { snapshots } : undefined));
  expect(await client.snapshot(0)).toMatchObject({ verified: true });
});
