// Tests verification of the final state of a log whose key was rotated before it was closed.
import { codeOfPromise } from '../../testutils/fixtures/error-code.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { memoryFiles } from '../../testutils/fakes/memory-files.ts';
import {
  disksOf,
  openTestSeries,
  type SeriesMember,
  type TestSeries,
} from '../../testutils/fixtures/series.ts';
import { keyOfSeed, NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { createArchiver } from '../archive/archiver.ts';
import { openTileSource } from '../node/archive/tile-source.ts';
import { buildMirror } from '../archive/mirror-server.ts';
import { type Evidence } from '../protocol/evidence/evidence.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { parsePolicy, thresholdPolicy } from '../crypto/policy.ts';
import { createCosigner, createLogSigner, signSuccession } from '../crypto/signer.ts';
import { parseVkey } from '../crypto/vkey.ts';
import { createClient, type Client, type ClientOptions } from './client.ts';
import { checkUnchanged, type HeadStore, type SavedHead } from './verified-head.ts';
import { type Transport } from './transport.ts';
import { rotateKey } from '../features/rotation/service.ts';
import { closeLog } from '../features/closing/service.ts';

let series: TestSeries;
let log: SeriesMember;
/** Client state from before and after the rotation. */
const [old, followed] = [memoryStore(), memoryStore()];
let beforeRotation: SavedHead;
const outsider = createLogSigner('example.org/outsider', keyOfSeed(9)).verifier;
const toClose: (() => Promise<unknown>)[] = [];

beforeAll(async () => {
  series = await openTestSeries();
  log = series.logs[0]!;
  await log.add('one');
  await clientOf({ headStore: old }).snapshot();
  beforeRotation = (await old.load()) as SavedHead;
  await rotateKey(log.node, { until: 0 });
  await rotateKey(log.node, { until: 0 });
  await log.add('two');
  await clientOf({ headStore: followed }).snapshot();
  await series.rollOver();
});
afterAll(async () => {
  for (const close of toClose) await close();
  await series.close();
});

function memoryStore(): HeadStore {
  let saved: unknown;
  return {
    load: () => Promise.resolve(saved),
    save(head, previous) {
      checkUnchanged(saved, previous);
      saved = JSON.parse(JSON.stringify(head));
      return Promise.resolve();
    },
  };
}

/** A client configured with the log's first key. */
function clientOf(options: Partial<ClientOptions> = {}): Client {
  const transport = injectTransport(log.app);
  const trust = log.vkey;
  return createClient({
    endpoints: [log.url],
    transport,
    trust,
    discover: false,
    primitives: NATIVE,
    deadlineMs: 1_000,
    ...options,
  });
}

/** A log with the same name, created and closed by an attacker who holds the first key. */
async function attackerLog(...events: readonly string[]): Promise<{ transport: Transport } & TestApi> {
  const api = await openTestApi({ disks: disksOf('example.org/1', 101) });
  toClose.push(() => api.close());
  for (const event of events)
    await api.node.writer.add({ key: undefined, eventDigests: hash.digest(Buffer.from(event)) });
  await closeLog(api.node, outsider);
  return { ...api, transport: injectTransport(api.app) };
}

const size = 4;

it('verifies the final state from the first key, with or without a policy', async () => {
  expect(await clientOf().end()).toMatchObject({ size });
  const policy = parsePolicy('quorum none\n');
  expect(await clientOf({ trust: { log: parseVkey(log.vkey), policy } }).end()).toMatchObject({ size });
});

it('verifies the final state from an archive, with or without a saved head', async () => {
  const files = memoryFiles();
  const source = openTileSource(log.node, () => log.node.reader.latest().signedSnapshot.checkpoint);
  await createArchiver({ source, files, log: parseVkey(log.vkey), hash }).advance();
  const mirror = await buildMirror({ files, logger: silent });
  toClose.push(() => mirror.close());
  const transport = injectTransport(mirror);
  for (const headStore of [undefined, old, followed])
    expect(await clientOf({ transport, headStore }).end()).toMatchObject({ size });
  expect(await old.load()).toMatchObject({ snapshot: { version: size - 1 }, rotations: [{}] });
  await old.save(beforeRotation, await old.load());

  const shifted: Transport = async (method, url, ...rest) => {
    const response = await transport(method, url, ...rest);
    const text = Buffer.from(response.bytes).toString().replace('"version":1,', '"version":0,');
    return url.includes('/rotations') ? { ...response, bytes: Buffer.from(text) } : response;
  };
  expect(await codeOfPromise(clientOf({ transport: shifted }).end())).toBe('query-mismatch');
});

it('compares a closing after a forged rotation with the rotations in a shared store', async () => {
  const fork = await openTestApi({ disks: disksOf('example.org/1', 101) });
  toClose.push(() => fork.close());
  await fork.node.writer.add({ key: undefined, eventDigests: hash.digest(Buffer.from('forged')) });
  await rotateKey(fork.node, { until: 0 });
  await closeLog(fork.node, outsider);
  const headStore = memoryStore();
  const transport: Transport = async (method, url, ...rest) => {
    await clientOf({ headStore }).snapshot();
    return injectTransport(fork.app)(method, url.replace(/\/(snapshots|proofs)/, '/absent'), ...rest);
  };
  expect(await codeOfPromise(clientOf({ transport, headStore }).end())).toBe('consistency-mismatch');
});

it('rejects a final state signed by a retired key after following the rotation', async () => {
  const { transport } = await attackerLog('one');
  expect(await codeOfPromise(clientOf({ transport, headStore: followed }).end())).toBe('note-unsigned');
});

it('requires the final state to extend the verified head', async () => {
  const { transport } = await attackerLog('another');
  const found: Evidence[] = [];
  const client = clientOf({ transport, headStore: old, onEvidence: (one) => found.push(one) });
  expect(await codeOfPromise(client.end())).toBe('consistency-mismatch');
  expect(found).toHaveLength(1);
});

it('rejects a fork after it has verified the final state, also by a retired key', async () => {
  const fork = await attackerLog('a', 'b', 'c');
  // Like an archive, it does not serve the latest snapshot.
  const transport: Transport = (method, url, ...rest) =>
    (url.includes('/proofs/') ? fork.transport : injectTransport(log.app))(
      method,
      url.replace('/snapshots/latest', '/absent'),
      ...rest,
    );
  const client = clientOf({ transport });
  await client.end();
  expect(await codeOfPromise(client.membership('a'))).toBe('note-unsigned');
});

it.each([
  ['an open head', 0, 2, 'consistency-mismatch'],
  ['an open head', 1, 1, 'accepted'],
  ['a prefix', 0, 2, 'accepted'],
  ['an open head', 1, 2, 'consistency-mismatch'],
  ['a closing', 1, 1, 'consistency-mismatch'],
  ['the same state, closed', 2, 3, 'consistency-mismatch'],
] as const)('compares a successor note with %s: version %i, size %i', async (kind, version, size, code) => {
  const api = await attackerLog('one', 'two');
  const { snapshot } = await clientOf({ transport: api.transport }).snapshot(size === 3 ? 2 : 1);
  const root = kind === 'a prefix' || size === 3 ? snapshot.historyDigest : hash.digest(Buffer.of());
  const last = { origin: 'example.org/1', size, root };
  const note = signSuccession(keyOfSeed(101), { successor: outsider, last });
  const transport: Transport = async (method, url, ...rest) => {
    const response = await api.transport(method, url, ...rest);
    return url.includes('/successor')
      ? { ...response, bytes: Buffer.from(JSON.stringify({ note })) }
      : response;
  };
  const client = clientOf({ transport });
  await client.snapshot(kind === 'a closing' ? undefined : version);
  expect(await codeOfPromise(client.end())).toBe(code);
});

describe('a successor note for a genuine state', () => {
  /** Any node can sign it. */
  async function withNote(version: number | undefined, hasPolicy: boolean): Promise<Client> {
    const api = await attackerLog('one', 'two');
    const { snapshot, checkpoint } = await clientOf({ transport: api.transport }).snapshot(version);
    const last = { origin: 'example.org/1', size: snapshot.version + 1, root: snapshot.historyDigest };
    const other = createLogSigner('example.org/other', keyOfSeed(8)).verifier;
    const note = signSuccession(keyOfSeed(101), { successor: other, last });
    const witness = createCosigner('example.org/witness', keyOfSeed(7));
    const bodies = new Map([
      ['/successor', JSON.stringify({ note })],
      ['/checkpoint', checkpoint + witness.cosign(last, 1)],
    ]);
    const transport: Transport = async (method, url, ...rest) => {
      const body = bodies.get(new URL(url).pathname);
      return body === undefined
        ? api.transport(method, url, ...rest)
        : { status: 200, headers: {}, bytes: Buffer.from(body) };
    };
    const policy = hasPolicy ? thresholdPolicy([witness.verifier], 1) : undefined;
    return clientOf({ transport, trust: { log: parseVkey(log.vkey), policy } });
  }

  it('cannot replace the successor of a verified closing', async () => {
    const client = await withNote(undefined, false);
    await client.snapshot();
    expect(await codeOfPromise(client.end())).toBe('consistency-mismatch');
  });

  it('does not satisfy a policy, unless the caller accepts a loss', async () => {
    const client = await withNote(1, true);
    expect(await codeOfPromise(client.end())).toBe('cosignatures-missing');
    expect(await client.end({ acceptNote: true })).toMatchObject({ size: 2, closedAt: null });
  });
});

it('does not take a closed snapshot below its head for lag', async () => {
  const [closed, longer] = [await attackerLog('one'), await attackerLog('a', 'b', 'c')];
  const headStore = memoryStore();
  await clientOf({ transport: longer.transport, headStore }).snapshot(2);
  const found: Evidence[] = [];
  const client = clientOf({ transport: closed.transport, headStore, onEvidence: (one) => found.push(one) });
  expect(await codeOfPromise(client.membership('one'))).toBe('consistency-mismatch');
  expect(found).toMatchObject([{ kind: 'after-closing' }]);
});

it('stores the final state as its head', async () => {
  const [{ transport }, headStore] = [await attackerLog('one'), memoryStore()];
  await clientOf({ transport, headStore }).end();
  expect(await headStore.load()).toMatchObject({ snapshot: { version: 1 } });
});

it('stores the rotations with the final state, so that a retired key cannot fork it', async () => {
  const headStore = memoryStore();
  await clientOf({ headStore }).end();
  const { transport } = await attackerLog('a', 'b', 'c', 'd', 'e', 'f');
  expect(await codeOfPromise(clientOf({ transport, headStore }).membership('a'))).toBe('key-retired');
});

it('rejects a successor note if its key is retired during the call', async () => {
  const { snapshot } = await clientOf().snapshot(1);
  const headStore = memoryStore();
  await headStore.save(beforeRotation);
  const last = { origin: 'example.org/1', size: 2, root: snapshot.historyDigest };
  const note = signSuccession(keyOfSeed(101), { successor: outsider, last });
  let isHidden = true;
  const inject = injectTransport(log.app);
  const transport: Transport = async (method, url, ...rest) => {
    const response = await inject(method, url, ...rest);
    const replace = (json: object) => ({ ...response, bytes: Buffer.from(JSON.stringify(json)) });
    if (!isHidden) return response;
    if (url.includes('/successor')) return replace({ note });
    if (url.includes('/rotations')) return replace({ rotations: [] });
    // The consistency proof is delayed until another call has followed the rotations.
    isHidden = false;
    await client.snapshot();
    return response;
  };
  const client = clientOf({ transport, headStore, deadlineMs: 30_000 });
  expect(await codeOfPromise(client.end())).toBe('key-retired');
});

it('rejects a successor note whose key another client of the store knows to be retired', async () => {
  const last = { origin: 'example.org/1', size: 9, root: new Uint8Array(32) };
  const note = signSuccession(keyOfSeed(101), { successor: outsider, last });
  const headStore = memoryStore();
  const transport: Transport = async (method, url, ...rest) => {
    const response = await injectTransport(log.app)(method, url, ...rest);
    await clientOf({ headStore }).snapshot();
    const json = url.includes('/successor') ? { note } : { rotations: [] };
    return { ...response, bytes: Buffer.from(JSON.stringify(json)) };
  };
  expect(await codeOfPromise(clientOf({ transport, headStore }).end())).toBe('key-retired');
});
