import { forgedEvents } from '../../../../testutils/adversarial/forgeries/forged-events.ts';
import {
  memoryObjectStore,
  type MemoryObjectStore,
} from '../../../../testutils/fakes/memory-object-store.ts';
import { itemOf } from '../../../../testutils/fixtures/archived-payloads.ts';
import { auditArchive } from '../../../../testutils/fixtures/audit-archive.ts';
import { codeOfPromise as codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { publishLog } from '../../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { erasureOf, readersOf, retention, secret } from '../../../../testutils/fixtures/replay-inputs.ts';
import { keyOfSeed, signedLog, type SignedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { manifestIn, storeContains } from '../../../../testutils/fixtures/store-contents.ts';
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { createLogSigner } from '../../../core/crypto/signer.ts';
import { type PayloadItem } from '../../replay/log-source.ts';
import { type AppendRequest } from '../../state/request.ts';
import { trustKey } from '../../../core/verify/trust.ts';
import { encodeManifest, type Manifest } from '../manifest.ts';
import { archiveFiles } from '../open-archive.ts';
import { copyArchive, type CopyOptions } from './copy-archive.ts';

const START = 1_000_000;
const DAY = 86_400_000;
const kept = payloadRequest(['kept']);
const many = payloadRequest(Array.from({ length: 260 }, (_, at) => `event ${at}`));
const logOf = (...batches: AppendRequest[]) => signedLog(batches, { timeOf: () => START });
const small = logOf(secret, kept);
const grown = logOf(secret, kept, payloadRequest(['more']));
const sealed = logOf(secret, kept, many);
const trust = trustKey(small.trust.log);

const clone = ({ content }: MemoryObjectStore) => memoryObjectStore(new Map(content));
const copy = (from: MemoryObjectStore, to: MemoryObjectStore, more: Partial<CopyOptions> = {}) =>
  copyArchive({ from, to, trust, now: () => START, ...more });
const audit = (store: MemoryObjectStore) => auditArchive({ files: archiveFiles(store), log: trust.log });

/** A validly signed archive, optionally with another item at version 1. */
async function archiveOf(log: SignedLog, forged?: { item: PayloadItem }, batches?: number) {
  const { headers, payloads } = readersOf(() => log);
  const items = async (from: number, to: number) =>
    (await payloads.items(from, to)).map((item, at) => (forged && from + at === 1 ? forged.item : item));
  const store = memoryObjectStore();
  await publishLog(store, log, { batches, segmentLength: 256, readers: { headers, payloads: { items } } });
  return store;
}

async function backupOf(from: MemoryObjectStore): Promise<MemoryObjectStore> {
  const to = memoryObjectStore();
  await copy(from, to);
  return to;
}

function resigned(store: MemoryObjectStore, changes: Partial<Manifest>, signer = small.signer) {
  return memoryObjectStore(
    new Map(store.content).set('manifest', encodeManifest({ ...manifestIn(store)!, ...changes }, signer)),
  );
}

/** Returns the error code of a copy that must leave every object as it is. */
async function refusal(from: MemoryObjectStore, to: MemoryObjectStore, more?: Partial<CopyOptions>) {
  const before = [...to.content];
  const code = await codeOf(copy(from, to, more));
  expect(before.filter(([name, bytes]) => to.content.get(name) !== bytes).map(([name]) => name)).toEqual([]);
  return code;
}

function expectSameObjects(from: MemoryObjectStore, to: MemoryObjectStore): void {
  expect([...to.content.keys()].sort()).toEqual([...from.content.keys(), 'copy'].sort());
}

it('copies every object once, and again if the copy has lost it', async () => {
  const from = await archiveOf(sealed);
  const to = memoryObjectStore();
  expect(await copy(from, to)).toMatchObject({ from: 0, size: 262, payloads: { present: 261 } });
  expectSameObjects(from, to);
  expect(await copy(from, to)).toMatchObject({ from: 262, payloads: { present: 0 }, objects: { copied: 0 } });
  to.content.delete(manifestIn(to)!.tail[0]!.objects[1]!.name);
  expect((await copy(from, to)).objects.copied).toBe(1);
  expect(await audit(to)).toMatchObject({ size: 262, payloads: { present: 261 } });
});

it('copies a sealed object again if its length is wrong', async () => {
  const from = await archiveOf(sealed);
  const to = await backupOf(from);
  const [name, bytes] = [...to.content].find(([one]) => one.startsWith('payloads/'))!;
  for (const damaged of [bytes.slice(0, -1), Uint8Array.of(...bytes, 0)]) {
    to.content.set(name, damaged);
    expect((await copy(from, to)).objects.copied).toBe(1);
    expect(to.content.get(name)).toEqual(bytes);
  }
});

it('replaces any object of the copy in which a bit has flipped', async () => {
  const from = await archiveOf(sealed);
  const backup = await backupOf(from);
  for (const [name, bytes] of from.content) {
    if (name === 'manifest') continue;
    const to = clone(backup);
    to.content.set(name, bytes.with(40, bytes[40]! ^ 1));
    const { reread } = await copy(from, to);
    expect([name, to.content.get(name), reread.damaged]).toEqual([name, bytes, [name]]);
  }
});

it('fails while neither the copy nor the source has an intact object', async () => {
  const from = await archiveOf(sealed);
  const to = await backupOf(from);
  const [name, bytes] = [...from.content].find(([one]) => one.startsWith('payloads/'))!;
  for (const { content } of [from, to]) content.set(name, bytes.with(40, bytes[40]! ^ 1));
  await expect(copy(from, to)).rejects.toMatchObject({
    code: 'block-damaged',
    hint: expect.stringContaining('The copy is damaged too') as unknown,
  });
});

it('rereads within its budget what it checked longest ago, also in a copy without such records', async () => {
  const from = await archiveOf(sealed);
  const to = await backupOf(from);
  to.content.set(
    'copy',
    encodeUtf8(JSON.stringify({ size: 262, config: [0], incomplete: [], checkedAt: {} })),
  );
  const count = from.content.size - 1;
  const oldest = [];
  for (let day = 1; day <= count + 1; day++) {
    const { reread } = await copy(from, to, { rereadBytes: 1, now: () => START + day * DAY });
    expect(reread).toMatchObject({ objects: 1, of: count });
    oldest.push(reread.oldestCheck);
  }
  expect(oldest).toEqual([...Array<null>(count - 1).fill(null), START + DAY, START + 2 * DAY]);
  expect((await copy(from, to)).reread).toMatchObject({ objects: count, oldestCheck: START });
});

it('follows a source that replaces its tail meanwhile', async () => {
  const from = await archiveOf(small);
  const to = memoryObjectStore();
  to.onCall = async ({ method }) => {
    if (method === 'checkWritable') await publishLog(from, grown);
    return undefined;
  };
  expect((await copy(from, to)).size).toBe(3);
  expectSameObjects(from, to);
});

it.each(['lost', 'done'] as const)('resumes after any write that is %s but fails', async (fault) => {
  const from = await archiveOf(grown);
  const backup = await backupOf(await archiveOf(small));
  // Two uploads, the manifest, the mark and two deletions.
  for (let failing = 0; failing < 6; failing++) {
    const to = clone(backup);
    let writes = 0;
    to.onCall = ({ method }) =>
      /create|swap|remove/.test(method) && writes++ === failing ? fault : undefined;
    expect(await codeOf(copy(from, to))).toBe('unreachable');
    await audit(to);
    await copy(from, to);
    expectSameObjects(from, to);
  }
});

it('deletes nothing if another run has overtaken it', async () => {
  const newest = await archiveOf(sealed);
  const to = await backupOf(await archiveOf(small));
  to.onCall = async ({ method }) => {
    if (method === 'swap') await copy(newest, memoryObjectStore(to.content));
    return undefined;
  };
  expect(await codeOf(copy(await archiveOf(small), to))).toBe('busy');
  expect((await audit(to)).size).toBe(262);
});

it('does not propagate a missing or corrupt object', async () => {
  const honest = await archiveOf(sealed);
  const backup = await backupOf(await archiveOf(small));
  for (const [name, bytes] of honest.content) {
    const from = clone(honest);
    const to = clone(backup);
    from.content.set(name, bytes.with(40, bytes[40]! ^ 1));
    if (name.startsWith('checkpoints/')) {
      expect([(await copy(from, to)).skipped, to.content.has(name)]).toEqual([[name], false]);
      continue;
    }
    expect(await refusal(from, to)).toMatch(/damaged/);
    from.content.delete(name);
    expect(await refusal(from, to)).toMatch(/damaged|not-found/);
  }
});

it('writes nothing for a rollback, a fork, or a destination that is not a copy', async () => {
  const from = await archiveOf(grown);
  const to = await backupOf(from);
  const live = clone(from);
  const { size } = to.content;
  expect(await refusal(await archiveOf(small), to)).toBe('head-rollback');
  expect(await refusal(resigned(from, { purged: 0 }), to)).toBe('head-rollback');
  expect(await refusal(await archiveOf(sealed), to)).toBe('consistency-mismatch');
  expect(await refusal(from, live)).toBe('archive-foreign');
  expect([to.content.size, live.content.size]).toEqual([size, size - 1]);
  to.content.delete('manifest');
  expect(await refusal(from, to)).toBe('archive-damaged');
});

it('continues after a repair has restarted the sequence of the source', async () => {
  const to = await backupOf(resigned(await archiveOf(small), { sequence: 99 }));
  expect((await copy(await archiveOf(grown), to)).size).toBe(3);
});

it('follows a key change under the trust file, and never back', async () => {
  const signer = createLogSigner('example.org/2', keyOfSeed(7));
  const old = await archiveOf(small);
  const from = resigned(old, { sequence: 0 }, signer);
  const to = await backupOf(old);
  expect(await refusal(from, to)).toBe('trust-outdated');
  const impostor = createLogSigner(trust.log.name, keyOfSeed(7));
  expect(await refusal(resigned(old, {}, impostor), to)).toBe('archive-foreign');
  const past = [{ verifier: trust.log, size: 2, root: small.snapshots[1]!.historyDigest, isRevoked: true }];
  const recovered = { trust: { ...trustKey(signer.verifier), past } };
  await copy(from, to, recovered);
  expect(await refusal(from, to)).toBe('trust-outdated');
  expect(await refusal(old, to, recovered)).toBe('archive-foreign');
  expect(await refusal(old, to, { trust: { ...trust, next: signer.verifier } })).toBe('head-rollback');
});

it.each([
  ['omits a payload', undefined, 'payload-withheld'],
  ['changes a payload', itemOf('other'), 'archive-damaged'],
  ['has a false tombstone', { erasedBy: 0 }, 'archive-damaged'],
  ['has an unproven tombstone', { erasedBy: 999 }, 'payload-withheld'],
])('refuses a signed manifest that %s', async (_, item, code) => {
  const to = await backupOf(await archiveOf(small));
  for (const log of [small, sealed]) expect(await refusal(await archiveOf(log, { item }), to)).toBe(code);
});

it('reports a payload that it never had until the source has it', async () => {
  const from = await archiveOf(small, { item: undefined });
  const to = await backupOf(from);
  expect((await copy(from, to)).payloads.withheld).toBe(1);
  expect((await copy(await archiveOf(small), to)).payloads).toMatchObject({ present: 1, withheld: 0 });
});

it('deletes an erased payload once Object Lock allows it', async () => {
  const from = await archiveOf(logOf(secret, kept, erasureOf(1)));
  const to = await backupOf(await archiveOf(small));
  to.locked.add(manifestIn(to)!.tail[0]!.objects[1]!.name);
  expect(await copy(from, to)).toMatchObject({ payloads: { erased: 1 }, objects: { locked: 1 } });
  expect(storeContains(to, 'kept')).toBe(true);
  to.locked.clear();
  await copy(from, to);
  expect(storeContains(to, 'kept')).toBe(false);
});

it.each([
  { name: 'under a hold', policy: { hold: true }, age: 0, code: 'log-invalid' },
  { name: 'before the minimum age', policy: { minimumAgeMs: DAY }, age: 0, code: 'log-invalid' },
  { name: 'postdated to the minimum age', policy: { minimumAgeMs: DAY }, age: DAY, code: 'erasure-time' },
])('refuses an erasure $name', async ({ policy, age, code }) => {
  const honest = signedLog([retention(), kept, erasureOf(1)], {
    timeOf: (index) => START + (index === 3 ? age : 0),
  });
  const log = forgedEvents(honest, { 0: { systemPayload: retention(policy).events![0]! } });
  const from = await archiveOf(log);
  const to = await backupOf(await archiveOf(log, { item: itemOf('kept') }, 2));
  expect(await refusal(from, to)).toBe(code);
  to.content.set('copy', Uint8Array.of(0));
  expect(await refusal(from, to)).toBe(code);
});

it('expires payloads only by its own clock, and not under a hold', async () => {
  const batches = [retention({ lifetimeMs: DAY }), kept];
  const to = await backupOf(await archiveOf(logOf(...batches)));
  const expired = await archiveOf(logOf(...batches), { item: undefined });
  const held = await archiveOf(logOf(...batches, retention({ hold: true })), { item: undefined });
  const later = { now: () => START + DAY };
  expect(await refusal(expired, to)).toBe('payload-withheld');
  expect(await refusal(held, to, later)).toBe('payload-withheld');
  expect((await copy(expired, to, later)).payloads.expired).toBe(1);
  expect(storeContains(to, 'kept')).toBe(false);
});

it('keeps a payload that the source has deleted despite a longer lifetime', async () => {
  const batches = [retention({ lifetimeMs: DAY }), kept];
  const to = await backupOf(await archiveOf(logOf(...batches)));
  const raised = retention({ lifetimeMs: 3 * DAY, keepUntil: START + 3 * DAY });
  const from = await archiveOf(logOf(...batches, raised), { item: undefined });
  expect(await refusal(from, to, { now: () => START + 2 * DAY })).toBe('payload-withheld');
  expect((await copy(from, to, { now: () => START + 3 * DAY })).payloads.expired).toBe(1);
});

it.each([
  [2, 'payload-withheld'],
  [1, 'accepted'],
])('judges version 1 by an extension before version %i: %s', async (before, code) => {
  const until = START + 3 * DAY;
  const raised = retention({ lifetimeMs: DAY, keepUntil: until, extensions: [{ before, until }] });
  const log = logOf(retention({ lifetimeMs: DAY }), kept, raised);
  const to = await backupOf(await archiveOf(log));
  const from = await archiveOf(log, { item: undefined });
  expect(await codeOf(copy(from, to, { now: () => START + 2 * DAY }))).toBe(code);
});

describe('a copy beside many plans', () => {
  /** A backup of four segments, and the archive after one more event. Each has `count` plans. */
  async function withPlans(count: number) {
    const batches = [0, 1, 2, 3].flatMap((segment) => [
      segment === 0 ? secret : kept,
      ...Array.from({ length: count }, (_, at) => retention({ lifetimeMs: DAY, tenant: `${segment}-${at}` })),
      payloadRequest(Array.from({ length: 255 - count }, (_, at) => `event ${segment} ${at}`)),
    ]);
    const log = logOf(...batches, payloadRequest(['new'], { tenants: ['1-0'] }));
    const earlier = await archiveOf(log, undefined, batches.length);
    return { earlier, from: await archiveOf(log), to: await backupOf(earlier) };
  }

  it('reads the same objects with and without plans, and saves each plan in under 200 bytes', async () => {
    async function costOf(count: number) {
      const { earlier, to } = await withPlans(count);
      to.calls.length = 0;
      await copy(earlier, to, { rereadBytes: 1 });
      return { calls: to.calls.length, markBytes: to.content.get('copy')!.length };
    }
    const [few, many] = [await costOf(0), await costOf(25)];
    expect(many.calls).toBe(few.calls);
    expect((many.markBytes - few.markBytes) / 100).toBeLessThan(200);
  });

  it('reads them again if the mark has lost or damaged them', async () => {
    const { from, to } = await withPlans(2);
    const markIn = ({ content }: MemoryObjectStore) =>
      decodeJson(content.get('copy')!) as { policies: string };
    const mark = markIn(to);
    const flipped = Buffer.from(mark.policies, 'base64').map((byte, at) => (at === 50 ? ~byte : byte));
    for (const policies of [undefined, Buffer.from(flipped).toString('base64')]) {
      const damaged = clone(to);
      damaged.content.set('copy', encodeUtf8(JSON.stringify({ ...mark, policies })));
      await copy(from, damaged);
      expect(markIn(damaged).policies).toBe(mark.policies);
    }
  });
});

it('refuses an expiry time that no policy allows', async () => {
  const log = forgedEvents(small, { 1: { header: { expiresAt: 1 } } });
  expect(await refusal(await archiveOf(log), memoryObjectStore())).toBe('log-invalid');
});
