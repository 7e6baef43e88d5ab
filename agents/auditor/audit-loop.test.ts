// Runs the auditor against malicious in-memory logs, checking each attack's alert, code and
// evidence. Slow, unreachable, lagging or corrupt logs must never raise a tampering alert.
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { verifyEvidence } from '../../src/verify/evidence/verify.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { nativeHash } from '../../src/crypto/hash-node.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { ENTRY_BYTES } from '../../src/trees/history/entry.ts';
import { tileBytes, type TileName } from '../../src/trees/history/tlog-tiles.ts';
import { memoryDisk, openMemoryStore, type MemoryDisk } from '../../src/storage/memory.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { trackReadiness } from '../runtime/readiness.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { type LogClient } from '../runtime/log/log-client.ts';
import { startAudit, type Audit } from './audit-loop.ts';
import { openCoverage, type Coverage } from './coverage.ts';
import { createRateLimiter } from './rate-limiter.ts';
import { createConsistencyCheck } from '../runtime/snapshots/check-consistency.ts';
import { startProbes, type Probes } from './membership-probes.ts';
import { openReplica } from '../../src/replay/audit-replica.ts';
import { found, until } from '../../testutils/fixtures/wait-until.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { NATIVE, signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { forgeries, ForgedHyperTree } from '../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { withTime, forgedLog } from '../../testutils/adversarial/forgeries/forged-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { digestOf } from '../../testutils/reference/balloon.ts';
import { type ArchivedEntries } from '../../src/replay/log-source.ts';
import { readersOf, userRule } from '../../testutils/fixtures/replay-inputs.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';

/**
 * Batches with the given numbers of events, some of them repeated. The first `shared` batches are
 * the same in all logs.
 */
function batches(counts: readonly number[], { seed = 1, shared = 0 } = {}): Uint8Array[][] {
  const [common, own] = [seededRandom(1), seededRandom(seed)];
  const known: Uint8Array[] = [];
  return counts.map((count, at) =>
    Array.from({ length: count }, () => {
      const random = at < shared ? common : own;
      const digest = known.length > 0 && random.chance(0.1) ? random.pick(known) : random.bytes(32);
      known.push(digest);
      return digest;
    }),
  );
}

const COUNTS = [1, 1, 2, 4, 3, 5, 40, 1, 20, 7, 64, 1, 1, 120, 2];
const log = signedLog(batches(COUNTS, { shared: 99 }));
const ends = log.snapshots.map(({ version }) => version);
const last = ends.at(-1)!;
/** Cached, because every poll would otherwise sign again. */
const signedByLog = new Map(ends.map((version) => [version, log.signedSnapshot(version)]));
const snapshotOf = (version: number, of = log): SignedSnapshot =>
  parseSignedSnapshot((of === log ? signedByLog.get(version) : undefined) ?? of.signedSnapshot(version));
/** A log with the same key that begins with the same batches. */
const forkOf = (shared: number, counts: readonly number[] = COUNTS): SignedLog =>
  signedLog(batches(counts, { shared, seed: 77 }));
const forked = forkOf(3);

interface World {
  /** What the log serves. */
  log: SignedLog;
  /** The log has only the batches that end before this size. */
  size: number;
  published: number[];
  /** Forged responses. */
  lies: Partial<LogClient>;
  /** Returns an error for requests that should fail. */
  rejection: (query: keyof LogClient) => ErrorCode | undefined;
  readonly tiles: string[];
  /** Number of requests for the latest snapshot. */
  looks: number;
  turns: number;
  readonly alerts: AlertInput[];
  readonly cleared: string[];
  broken: unknown;
  skewMs: number;
  readonly disk: MemoryDisk;
}

const world = (more: Partial<World> = {}): World => ({
  log,
  size: last + 1,
  published: [],
  lies: {},
  rejection: () => undefined,
  tiles: [],
  looks: 0,
  turns: 0,
  alerts: [],
  cleared: [],
  broken: undefined,
  skewMs: 0,
  disk: memoryDisk(),
  ...more,
});

function clientOf(at: World): LogClient {
  const covering = (version: number): SignedSnapshot => {
    const end = at.log.snapshots.find((one) => one.version >= version && one.version < at.size)?.version;
    if (end === undefined) throw new QedError('version-unknown', `not yet: ${version}`);
    return snapshotOf(end, at.log);
  };
  const truth = {
    latest: () => (at.size === 0 ? undefined : covering(at.size - 1)),
    covering,
    published: (from: number, limit: number) =>
      at.published
        .filter((version) => version >= from)
        .slice(0, limit)
        .map((version) => covering(version)),
    incremental: (start: number, end: number) => at.log.incremental(start, end),
    membership: (eventDigest: Uint8Array) => at.log.membership(eventDigest),
    tile(name: TileName) {
      at.tiles.push(`${name.level}/${name.index}`);
      const end = (name.index + 1) * 256 - 256 + name.width;
      if (name.level === 'entries' && end > at.size) throw new QedError('version-unknown', 'no such tile');
      return tileBytes(at.log.balloon.view, name);
    },
  };
  async function response<Result>(query: keyof LogClient, honest: () => Result): Promise<Result> {
    await new Promise((resolve) => setImmediate(resolve));
    if (query === 'latest') at.looks += 1;
    const code = at.rejection(query);
    if (code !== undefined) throw new QedError(code, `the log returns ${code}`);
    return honest();
  }
  return {
    latest: () => response('latest', truth.latest),
    covering: (version) => response('covering', () => truth.covering(version)),
    published: (from, limit) => response('published', () => truth.published(from, limit)),
    incremental: (start, end) => response('incremental', () => truth.incremental(start, end)),
    membership: (digest) => response('membership', () => truth.membership(digest)),
    tile: (name) => response('tile', () => truth.tile(name)),
    failover: () => void (at.turns += 1),
    ...at.lies,
  };
}

interface Started {
  readonly unmet: () => readonly string[];
  readonly audit: Audit;
  readonly coverage: Coverage;
}

const open: (Audit | Probes)[] = [];
afterEach(async () => {
  await Promise.all(open.splice(0).map((one) => one.close()));
});

interface Options {
  readonly path?: string;
  readonly keepsFiles?: boolean;
  readonly segmentEntries?: number;
  readonly archived?: ArchivedEntries;
}

async function start(
  at: World,
  { path, keepsFiles = true, segmentEntries, archived }: Options = {},
): Promise<Started> {
  const client: LogClient = clientOf(at);
  const now = (): number => performance.now() + at.skewMs;
  const state = openMemoryStore(at.disk);
  const active = new Set<string>();
  const raise = (alert: AlertInput): void => {
    const key = `${alert.kind} ${alert.subject}`;
    if (!active.has(key)) at.alerts.push(alert);
    active.add(key);
  };
  const prove = createConsistencyCheck(log.trust.log, client, NATIVE);
  const random = seededRandom(3);
  const below = (limit: number): number => random.below(limit);
  const conditions = watchConditions({
    raise,
    clear(kind, subject) {
      if (active.delete(`${kind} ${subject}`)) at.cleared.push(`${kind} ${subject}`);
    },
    now,
  });
  const watch = { log: log.trust.log, primitives: NATIVE, raise, conditions, now };
  const onSigned = (signed: SignedSnapshot): void => audit.offer(signed, 'log');
  const parts = { ...watch, client, prove, state, below, onSigned };
  const limiter = createRateLimiter({ widthMax: 4, slowMs: 1_000, now, sleep: () => Promise.resolve() });
  const coverage = openCoverage({
    ...parts,
    files: { ...filesOfLog(log), get: (name) => filesOfLog(at.log).get(name) },
    readers: readersOf(() => at.log),
    limiter,
    replica: await openReplica({ path, hash: nativeHash, onEvent: () => undefined }),
    signal: new AbortController().signal,
    keepsFiles,
    segmentEntries,
    archived,
  });
  const readiness = trackReadiness(now);
  const audit = startAudit({
    readiness,
    ...parts,
    coverage,
    onCompared: () => undefined,
    onFatal: (error) => (at.broken = error),
    timing: { pollMs: 10, backoffFirstMs: 1, backoffLastMs: 5 },
  });
  open.push(audit);
  return { audit, coverage, unmet: () => readiness.unmet().map(({ check }) => check) };
}

/** Simulates a kill, but releases the disk lock. */
async function stop(at: World): Promise<void> {
  await Promise.all(open.splice(0).map((one) => one.close()));
  at.disk.holder = undefined;
}

/** Runs with a directory for a replica. Auditors that use it are stopped before it is removed. */
function withDisk(work: (path: string) => Promise<void>): Promise<void> {
  return withTempDir(async (directory) => {
    try {
      await work(join(directory, 'replica'));
    } finally {
      await Promise.all(open.splice(0).map((one) => one.close()));
    }
  });
}

const reaches = (coverage: Coverage, size: number): Promise<void> =>
  until(`size ${size}`, () => coverage.size === size);

function raised(at: World, kind: AlertInput['kind'], subject?: string): Promise<AlertInput> {
  return found(`${kind} ${subject ?? ''} among ${JSON.stringify(at.alerts)}`, () =>
    at.alerts.find((alert) => alert.kind === kind && (subject === undefined || alert.subject === subject)),
  );
}

/**
 * Waits for some more rounds. The alerts must remain, and must not be raised again in each round.
 */
async function looksOn(at: World): Promise<void> {
  const before = at.looks;
  await until('more polls', () => at.looks >= before + 4);
}

const kinds = (at: World): string[] =>
  at.alerts.map(({ kind, subject, code }) => `${kind} ${subject} ${code}`);

const isOutage = (at: World, subject: string): boolean =>
  at.alerts.some((one) => one.kind === 'outage' && one.subject === subject);

it('is ready only after it has replayed a signed head, and while the log serves it', async () => {
  const at = world({ size: 0, rejection: (query) => (query === 'tile' ? 'unreachable' : undefined) });
  const { unmet } = await start(at);
  await looksOn(at);
  expect(unmet()).toEqual(['log', 'replay']);
  at.size = 4;
  await looksOn(at);
  expect(unmet()).toEqual(['replay']);
  at.rejection = () => undefined;
  await until('it is ready', () => unmet().length === 0);
  at.skewMs += 600_000;
  await looksOn(at);
  expect(unmet()).toEqual([]);
  at.size = 2;
  at.skewMs += 61_000;
  await looksOn(at);
  expect(unmet()).toEqual(['log']);
});

/** Verifies evidence as a third party, using only the vkey. */
function verdict({ evidence }: AlertInput) {
  return verifyEvidence(JSON.parse(JSON.stringify(evidence)), log.trust, NATIVE);
}

function conclusive(alert: AlertInput): string {
  const checked = verdict(alert);
  expect(checked).toMatchObject({ conclusive: true });
  return checked.kind;
}

describe('an honest log', () => {
  it('is replayed completely without alerts', async () => {
    const at = world({ published: ends });
    const { audit, coverage } = await start(at);
    await reaches(coverage, last + 1);
    await until('the list is compared', () => audit.stats().compared >= ends.length);
    expect(coverage.stats()).toMatchObject({ events: last + 1, batches: COUNTS.length, stopped: null });
    expect(coverage.stats()['distinct']).toBe(log.balloon.hyper.size);
    expect([at.alerts, at.broken, audit.stats().behindEvents]).toEqual([[], undefined, 0]);
  });

  it('is followed batch by batch from out-of-order gossip', async () => {
    const at = world({ size: 0 });
    const { audit, coverage } = await start(at);
    for (const [i, version] of ends.entries()) {
      at.size = version + 1;
      audit.offer(snapshotOf(version), 'gossip');
      if (i % 3 === 2) await reaches(coverage, version + 1);
    }
    for (const version of [...ends].reverse()) audit.offer(snapshotOf(version), 'gossip');
    await until('all are compared', () => audit.stats().compared >= ends.length);
    expect(kinds(at)).toEqual([]);
  });

  it('is queried directly, without an alert, when the archive is corrupt', async () => {
    const at = world();
    let isTrusted = true;
    const { coverage } = await start(at, {
      archived: {
        read: (from, to) =>
          Promise.resolve(isTrusted ? new Uint8Array((to - from) * ENTRY_BYTES).fill(7) : undefined),
        distrust: () => (isTrusted = false),
      },
    });
    await reaches(coverage, last + 1);
    expect([kinds(at), isTrusted]).toEqual([[], false]);
  });

  it('verifies a batch that has only duplicates', async () => {
    const digest = new Uint8Array(32).fill(9);
    const twice = signedLog([[digest, digest], [digest]], { seed: 1 });
    const at = world({ log: twice, size: 3 });
    const { coverage } = await start(at);
    await reaches(coverage, 3);
    expect(kinds(at)).toEqual([]);
  });

  it('resumes from disk after a restart', () =>
    withDisk(async (path) => {
      const at = world({ size: ends.at(-2)! + 1 });
      const first = await start(at, { path });
      await reaches(first.coverage, at.size);
      await stop(at);
      at.tiles.splice(0);
      at.size = last + 1;
      const second = await start(at, { path });
      expect(second.coverage.size).toBe(ends.at(-2)! + 1);
      await reaches(second.coverage, last + 1);
      expect(at.tiles.filter((name) => name === 'entries/0')).toEqual([]);
      expect(kinds(at)).toEqual([]);
    }));

  it('is replayed from local entries when the hyper tree image is corrupt', () =>
    withDisk(async (path) => {
      const at = world({ size: ends[6]! + 1 });
      await reaches((await start(at, { path })).coverage, at.size);
      await stop(at);
      writeFileSync(join(path, 'hyper', 'image'), 'no image at all, but as long as one may be');
      at.size = last + 1;
      const { coverage } = await start(at, { path });
      expect(coverage.size).toBe(ends[6]! + 1);
      await reaches(coverage, last + 1);
      expect([kinds(at), existsSync(join(path, 'hyper', 'image.damaged'))]).toEqual([[], true]);
    }));
});

describe('split views (threats 1 and 2)', () => {
  it.each([
    ['at the latest replayed size', last, 'split-view'],
    ['at an earlier replayed size', ends[8]!, 'inconsistent'],
  ])('are proven by the replica: %s', async (_name, version, kind) => {
    const at = world();
    const { audit, coverage } = await start(at);
    await reaches(coverage, last + 1);
    audit.offer(snapshotOf(version, forked), 'gossip');
    const alert = await raised(at, 'tampering');
    expect([alert.code, conclusive(alert)]).toEqual(['consistency-mismatch', kind]);
  });

  it('are proven before any replay', async () => {
    const at = world({ rejection: (query) => (query === 'tile' ? 'busy' : undefined) });
    const { audit } = await start(at);
    audit.offer(snapshotOf(ends[8]!), 'gossip');
    audit.offer(snapshotOf(ends[8]!, forked), 'store');
    expect(conclusive(await raised(at, 'tampering'))).toBe('split-view');
  });

  // Sizes 8 and 16 are powers of two, so a proof from there does not contain the older root.
  it.each([
    ['size 11', 5],
    ['size 8', 4],
    ['size 16', 6],
    ['size 1', 1],
    ['size 2', 2],
  ])('are proven for a log rewritten after %s', async (_name, count) => {
    const at = world({ size: ends[count - 1]! + 1 });
    const { coverage } = await start(at);
    await reaches(coverage, at.size);
    // The batches end at other sizes, so that no size is signed twice.
    at.log = forkOf(0, [3, 30, 50]);
    at.size = 83;
    const alert = await raised(at, 'tampering');
    expect([alert.code, conclusive(alert)]).toEqual(['consistency-mismatch', 'inconsistent']);
    expect([coverage.size, at.broken]).toEqual([ends[count - 1]! + 1, undefined]);
  });

  it('stay unproven while the log returns invalid proofs', async () => {
    const at = world({ size: 16 });
    at.lies = {
      incremental: (start, end) => Promise.resolve({ start, end, hashes: [] }),
    };
    const { coverage } = await start(at);
    await reaches(coverage, 16);
    at.log = forkOf(0, [3, 30, 50]);
    at.size = 83;
    const alert = await raised(at, 'inconsistent', 'history');
    expect([alert.code, verdict(alert)]).toMatchObject(['consistency-mismatch', { conclusive: false }]);
    expect(at.alerts.some(({ kind }) => kind === 'tampering')).toBe(false);
  });

  it('are proven when a gossiped snapshot conflicts with the served history', async () => {
    const at = world({ size: ends[5]! + 1 });
    const { audit, coverage } = await start(at);
    await reaches(coverage, at.size);
    at.size = last + 1;
    audit.offer(snapshotOf(99, forkOf(6, [1, 1, 2, 4, 3, 5, 84])), 'gossip');
    expect(conclusive(await raised(at, 'tampering'))).toBe('inconsistent');
    await reaches(coverage, last + 1);
    expect(kinds(at)).toEqual(['tampering history consistency-mismatch']);
  });

  it('are detected after a restart from the stored head', () =>
    withDisk(async (path) => {
      const at = world();
      const { coverage } = await start(at, { path });
      await reaches(coverage, last + 1);
      await stop(at);
      at.log = forkOf(3, [...COUNTS, 40]);
      at.size = last + 41;
      await start(at, { path });
      expect(conclusive(await raised(at, 'tampering'))).toMatch(/inconsistent|split-view/);
    }));

  it('are detected after the replica is deleted', async () => {
    const at = world();
    const { coverage } = await start(at);
    await reaches(coverage, last + 1);
    await stop(at);
    at.log = forked;
    await start(at);
    expect(conclusive(await raised(at, 'tampering'))).toMatch(/inconsistent|split-view/);
  });
});

describe('an outdated snapshot (threat 3)', () => {
  it('raises stale, not tampering, and resolves when the log advances', async () => {
    const at = world();
    const { coverage } = await start(at);
    await reaches(coverage, last + 1);
    at.size = ends[8]! + 1;
    await until('another node is queried', () => at.turns > 0);
    expect(kinds(at)).toEqual([]);
    at.skewMs += 10_000;
    expect((await raised(at, 'stale')).code).toBe('head-rollback');
    await looksOn(at);
    at.size = last + 1;
    await until('the alert clears', () => at.cleared.includes('stale head'));
    expect(kinds(at)).toEqual(['stale head head-rollback']);
  });

  it('is reported for a wiped log', async () => {
    const at = world();
    const { coverage } = await start(at);
    await reaches(coverage, last + 1);
    at.size = 0;
    await until('another node is queried', () => at.turns > 0);
    at.skewMs += 10_000;
    expect((await raised(at, 'stale')).code).toBe('head-rollback');
  });

  it('is reported for a stalled log', async () => {
    const at = world();
    const { audit, coverage } = await start(at);
    await reaches(coverage, last + 1);
    at.skewMs += 120_000;
    await looksOn(at);
    expect(kinds(at)).toEqual([]); // No heartbeat was ever received.
    audit.recordHeartbeat();
    at.skewMs += 60_000;
    expect((await raised(at, 'stale')).code).toBe('head-stale');
    await looksOn(at);
    expect(kinds(at)).toEqual(['stale head head-stale']);
  });
});

describe('a hyper tree that does not match the entries (threat 6)', () => {
  const FROM = ends[5]! + 1;

  it.each(Object.keys(forgeries) as (keyof typeof forgeries)[])(
    'yields conclusive evidence: %s',
    async (forgery) => {
      const lying = signedLog(batches(COUNTS.slice(0, 8)), {
        tree: new ForgedHyperTree(forgeries[forgery](FROM)),
      });
      const at = world({ log: lying, size: lying.balloon.size });
      const { coverage } = await start(at);
      const alert = await raised(at, 'tampering');
      expect([alert.subject, alert.code, conclusive(alert)]).toEqual([
        'hyper tree',
        'hyper-mismatch',
        'false-batch',
      ]);
      // Everything before the invalid batch is verified, and nothing after it.
      expect(coverage.size).toBe(FROM);
      await looksOn(at);
      // The outage remains when the case is acknowledged.
      expect(kinds(at)).toEqual(['tampering hyper tree hyper-mismatch', 'outage auditor undefined']);
    },
  );

  it('is proven when the end of the invalid batch is unsigned', async () => {
    const lying = signedLog(batches(COUNTS, { shared: 99 }), {
      tree: new ForgedHyperTree(forgeries.omission(FROM)),
    });
    const at = world({ log: { ...lying, snapshots: lying.snapshots.slice(-1) } });
    const { coverage } = await start(at);
    expect(conclusive(await raised(at, 'tampering'))).toBe('false-batch');
    expect(coverage.size).toBe(FROM);
  });

  it('is proven for a log that signs once in more than a segment', async () => {
    const counts = [3, 5, 140, 140];
    const lying = signedLog(batches(counts), { tree: new ForgedHyperTree(forgeries.omission(3)) });
    const at = world({ log: { ...lying, snapshots: lying.snapshots.slice(-1) }, size: 288 });
    await start(at, { segmentEntries: 256 });
    expect(conclusive(await raised(at, 'tampering'))).toBe('false-batch');
  });

  it('yields compact evidence when there is no state directory', async () => {
    const lying = signedLog(batches(COUNTS, { shared: 99 }), {
      tree: new ForgedHyperTree(forgeries.omission(FROM)),
    });
    const at = world({ log: lying });
    await start(at, { keepsFiles: false });
    const alert = await raised(at, 'tampering');
    expect(verdict(alert)).toMatchObject({ kind: 'hyper-mismatch', conclusive: false });
  });

  const THEN = ends[7]!;
  it.each([
    ['that runs backwards', 'time-backwards', FROM, 1],
    ['that runs backwards at a signed batch boundary', 'time-backwards', THEN, 1],
    ['that is out of range', 'proof-malformed', FROM, new Uint8Array(8).fill(0xff)],
    ['that is out of range from the first entry', 'proof-malformed', 0, new Uint8Array(8).fill(0xff)],
  ] as const)('produces evidence for a timestamp %s', async (_name, code, changed, time) => {
    const lying = forgedLog(log, (entry, version) => (version === changed ? withTime(entry, time) : entry));
    const at = world({ log: lying });
    const { coverage } = await start(at);
    const alert = await raised(at, 'tampering');
    expect([alert.subject, alert.code, conclusive(alert)]).toEqual(['hyper tree', code, 'false-time']);
    expect([coverage.size, at.broken]).toEqual([changed, undefined]);
  });

  it('is found in the first batch, and again after a restart', () =>
    withDisk(async (path) => {
      const lying = signedLog(batches([3, 5]), { tree: new ForgedHyperTree(forgeries.omission(0)) });
      const at = world({ log: lying, size: 3 });
      await start(at, { path });
      const alert = await raised(at, 'tampering');
      expect(conclusive(alert)).toBe('false-batch');
      await stop(at);
      at.alerts.splice(0);
      at.size = 8;
      const { coverage } = await start(at, { path });
      // The evidence stays the same, no matter what the log has signed since, so it counts as one
      // case.
      expect((await raised(at, 'tampering')).evidence).toEqual(alert.evidence);
      expect([coverage.size, at.broken]).toEqual([0, undefined]);
    }));
});

it('proves a link that skips an event from before a restart (threat 28)', () =>
  withDisk(async (path) => {
    const event = payloadRequest(['{"user":"alice"}'], { labels: [['a']] });
    const honest = signedLog([userRule, event, event, [digestOf('other')], event]);
    const at = world({ log: forgedEvents(honest, { 4: { link: { position: 2, previous: 1 } } }), size: 3 });
    await reaches((await start(at, { path })).coverage, 3);
    await stop(at);
    at.size = 5;
    const { coverage } = await start(at, { path });
    expect(conclusive(await raised(at, 'tampering'))).toBe('false-link');
    await looksOn(at);
    expect([coverage.size, kinds(at)]).toEqual([
      4,
      ['tampering label index chain-broken', 'outage auditor undefined'],
    ]);
  }));

describe('invalid responses (threats 7 and 22)', () => {
  it('rejects a wrong hyper digest with a valid checkpoint as inconclusive', async () => {
    const at = world();
    const true_ = snapshotOf(last);
    const forgery = { ...true_, snapshot: { ...true_.snapshot, hyperDigest: new Uint8Array(32) } };
    at.lies = { latest: () => Promise.resolve(forgery) };
    const { coverage } = await start(at);
    expect(await raised(at, 'inconsistent')).toMatchObject({
      subject: 'log: head',
      code: 'snapshot-mismatch',
    });
    expect([coverage.size, kinds(at).length]).toEqual([0, 1]);
  });

  it('fails over when entries do not match the signed root', async () => {
    const at = world();
    const honest = clientOf(world()).tile;
    let isCorrupt = true;
    at.lies = {
      async tile(name) {
        const bytes = await honest(name);
        if (isCorrupt) bytes[100]! ^= 1;
        return bytes;
      },
    };
    const { coverage } = await start(at);
    const alert = await raised(at, 'inconsistent');
    expect([alert.subject, alert.code, alert.evidence]).toEqual(['entries', 'history-mismatch', undefined]);
    expect([coverage.size, at.turns > 0]).toEqual([0, true]);
    isCorrupt = false;
    await reaches(coverage, last + 1);
    expect(kinds(at)).toEqual(['inconsistent entries history-mismatch']);
  });

  it('knows a signed size whose entries are withheld', async () => {
    const at = world({ rejection: () => 'busy' });
    const { audit, coverage } = await start(at);
    audit.offer(snapshotOf(last), 'gossip');
    expect([coverage.size, audit.knownSize()]).toEqual([0, last + 1]);
  });

  it('treats malformed bundles as an outage', async () => {
    const at = world();
    at.lies = { tile: () => Promise.resolve(new Uint8Array(100)) };
    await start(at);
    await until('a retry', () => (at.skewMs += 2_000) > 0 && isOutage(at, 'log: entries'));
    expect(await raised(at, 'outage')).toMatchObject({ subject: 'log: entries', code: 'server-failed' });
  });

  it.each<[string, ErrorCode, readonly (keyof LogClient)[], string]>([
    ['everything', 'unreachable', ['latest', 'tile', 'covering', 'published'], 'log: head'],
    ['the entries', 'forbidden', ['tile'], 'log: entries'],
    ['the published snapshot list', 'not-found', ['published'], 'log: list'],
  ])('reports an outage when the log fails requests for %s', async (_name, code, probes, subject) => {
    const at = world({ published: ends });
    let isBroken = true;
    at.rejection = (query) => (isBroken && probes.includes(query) ? code : undefined);
    const { audit, coverage } = await start(at);
    audit.offer(snapshotOf(last), 'gossip');
    await until('the failure', () => coverage.size > 0 || audit.stats().waiting > 0);
    expect(kinds(at)).toEqual([]);
    await until('a retry', () => (at.skewMs += 2_000) > 0 && isOutage(at, subject));
    expect(await raised(at, 'outage', subject)).toMatchObject({ code });
    isBroken = false;
    await reaches(coverage, last + 1);
    await until('the alert clears', () => at.cleared.includes(`outage ${subject}`));
    expect(at.alerts.every(({ kind }) => kind === 'outage')).toBe(true);
  });

  it('does not attribute a corrupt local head to the log', async () => {
    const at = world();
    await reaches((await start(at)).coverage, last + 1);
    await stop(at);
    for (const [key, line] of at.disk.values)
      if (line.length > 100)
        at.disk.values.set(
          key,
          line.map((byte, i) => (i === 60 ? byte ^ 1 : byte)),
        );
    await expect(start(at)).rejects.toMatchObject({ code: 'store-corrupt' });
  });

  it('does not attribute a corrupt replica to the log', () =>
    withDisk(async (path) => {
      const at = world({ log: forked });
      await reaches((await start(at, { path })).coverage, last + 1);
      await stop(at);
      // The stored head is of the true log, but the replica is of another one.
      const other = world({ size: last + 1 });
      await reaches((await start(other)).coverage, last + 1);
      await stop(other);
      at.disk.values.clear();
      for (const [key, value] of other.disk.values) at.disk.values.set(key, value);
      at.log = log;
      at.size = last + 1;
      await expect(start(at, { path })).rejects.toMatchObject({ code: 'store-corrupt' });
      expect(kinds(at)).toEqual([]);
    }));
});

it('rejects a list with an unsigned snapshot and alerts once', async () => {
  const at = world();
  const forgery = { ...snapshotOf(ends[3]!), audit: [] };
  at.lies = { published: () => Promise.resolve([snapshotOf(ends[2]!), forgery]) };
  await start(at);
  expect(await raised(at, 'inconsistent')).toMatchObject({ subject: 'log: list', code: 'snapshot-mismatch' });
  await looksOn(at);
  expect(kinds(at)).toEqual(['inconsistent log: list snapshot-mismatch']);
});

describe('a fork within a partly replayed segment, which only a proof can show', () => {
  const fork = snapshotOf(0, signedLog([payloadRequest(['other'])]));
  const partial = signedLog(['a', 'b', 'c'].map((event) => payloadRequest([event])));
  partial.state.stored.delete(2);
  const rejection: World['rejection'] = (query) => (query === 'incremental' ? 'busy' : undefined);

  async function offerFork(more: Partial<World>): Promise<World> {
    const at = world({ log: partial, size: 3, ...more });
    const { audit, coverage } = await start(at);
    await reaches(coverage, 2);
    audit.offer(fork, 'gossip');
    await looksOn(at);
    return at;
  }

  it('is retried while the proof is withheld', async () => {
    const at = await offerFork({ rejection });
    await until(
      'an outage',
      () => (at.skewMs += 2_000) > 0 && kinds(at).includes('outage log: pending proofs busy'),
    );
    at.rejection = () => undefined;
    expect(conclusive(await raised(at, 'tampering'))).toBe('inconsistent');
    await until('the alert clears', () => at.cleared.includes('outage log: pending proofs'));
  });

  it('is kept across a restart while the proof is withheld', async () => {
    const at = await offerFork({ rejection });
    await stop(at);
    expect(kinds(at)).toEqual([]);
    at.rejection = () => undefined;
    await start(at);
    expect(conclusive(await raised(at, 'tampering'))).toBe('inconsistent');
  });

  it('is kept after an invalid proof, but not once it is settled', async () => {
    const at = await offerFork({
      lies: { incremental: (start, end) => Promise.resolve({ start, end, hashes: [] }) },
    });
    await raised(at, 'inconsistent', 'history');
    await stop(at);
    const saved = at.disk.values.size;
    at.lies = {};
    await start(at);
    await raised(at, 'tampering');
    await looksOn(at);
    await stop(at);
    expect(at.disk.values.size).toBe(saved - 1);
  });
});

it('compares the valid snapshots of a list that has an unsigned one', async () => {
  const at = world();
  const unknown = snapshotOf(0, signedLog(batches([1]), { seed: 2 }));
  const lists = [[unknown, snapshotOf(ends[4]!, forked)]];
  at.lies = { published: () => Promise.resolve(lists.pop() ?? []) };
  await start(at);
  conclusive(await raised(at, 'tampering'));
});

it('compares the snapshot that the log returns as the end of a segment', async () => {
  const [real, fork] = [1, 2].map((seed) => signedLog(batches([140, 140], { seed })));
  const at = world({ log: real!, size: 280 });
  at.lies = { covering: () => Promise.resolve(snapshotOf(279, fork)) };
  const { coverage } = await start(at, { segmentEntries: 256 });
  await reaches(coverage, 280);
  conclusive(await raised(at, 'tampering'));
});

it('keeps a listed snapshot that is ahead of the replica', async () => {
  const at = world({ size: ends[2]! + 1 });
  const lists = [[snapshotOf(ends[2]!), snapshotOf(ends[4]!, forked)]];
  at.lies = { published: () => Promise.resolve(lists.pop() ?? []) };
  await start(at);
  await until('the list is read', () => lists.length === 0);
  at.size = last + 1;
  conclusive(await raised(at, 'tampering'));
});

describe('a restart', () => {
  const fork = snapshotOf(2, forkOf(0, [3]));

  it('keeps a snapshot that awaits the replay', async () => {
    const at = world({ rejection: (query) => (query === 'tile' ? 'busy' : undefined) });
    const { audit } = await start(at);
    await looksOn(at);
    audit.offer(fork, 'gossip');
    await looksOn(at);
    await stop(at);
    expect(kinds(at)).toEqual([]);
    at.rejection = () => undefined;
    await start(at);
    expect(conclusive(await raised(at, 'tampering'))).toBe('inconsistent');
  });

  it('is an outage while the log withholds the entries of a saved snapshot', async () => {
    const at = world({ size: 1 });
    const { audit } = await start(at);
    audit.offer(fork, 'gossip');
    await looksOn(at);
    await stop(at);
    await start(at);
    await looksOn(at);
    for (let step = 0; step < 2; step++) {
      expect(kinds(at)).not.toContain('outage backlog undefined');
      at.skewMs += 150_000;
      await looksOn(at);
    }
    await raised(at, 'outage', 'backlog');
  });
});

it('is an outage while a slow log keeps the auditor behind, even before it has caught up', async () => {
  const at = world();
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const { tile } = clientOf(at);
  at.lies = { tile: (name) => released.then(() => tile(name)) };
  const { audit } = await start(at);
  await until('the head', () => audit.stats().waiting > 0);
  at.skewMs += 300_000;
  await raised(at, 'outage', 'backlog').finally(release);
  await until('the alert clears', () => at.cleared.includes('outage backlog'));
});

it('proves a fork from a bare checkpoint', async () => {
  const at = world();
  const { coverage } = await start(at);
  await reaches(coverage, last + 1);
  for (const of of [log, forked]) {
    const { snapshot, checkpoint: note } = snapshotOf(ends[8]!, of);
    coverage.observe({ size: snapshot.version + 1, root: snapshot.historyDigest, note });
    expect(at.alerts.map(conclusive)).toEqual(of === log ? [] : ['inconsistent']);
  }
});

describe('membership probes', () => {
  async function client(at: World): Promise<Map<string, number>> {
    const { audit, coverage } = await start(at);
    await until('there is an event to probe', () => coverage.size > 0 || at.size === 0);
    const ends = new Map<string, number>();
    const probes = startProbes({
      log: log.trust.log,
      client: clientOf(at),
      coverage,
      audit,
      primitives: NATIVE,
      raise: (alert) => at.alerts.push(alert),
      random: (length) => seededRandom(ends.size + length).bytes(length),
      everyMs: 1,
      onEnd: (kind, end) => ends.set(`${kind} ${end}`, (ends.get(`${kind} ${end}`) ?? 0) + 1),
    });
    open.push(probes);
    return ends;
  }

  it('verify against an honest log', async () => {
    const at = world();
    const ends = await client(at);
    await until(
      'both kinds',
      () => (ends.get('presence verified') ?? 0) > 4 && (ends.get('absence verified') ?? 0) > 4,
    );
    expect([kinds(at), [...ends.keys()].sort()]).toEqual([[], ['absence verified', 'presence verified']]);
  });

  it('raise no alert while a new log is empty', async () => {
    const at = world({ size: 0 });
    at.rejection = (query) => (query === 'membership' ? 'log-empty' : undefined);
    await client(at);
    for (let step = 0; step < 5; step++) {
      const { looks } = at;
      at.skewMs += 10_000;
      await until('further polls', () => at.looks >= looks + 3);
    }
    expect(at.alerts).toEqual([]);
  });

  it('raise an outage when the log proves only absence', async () => {
    const at = world();
    at.lies = {
      async membership(digest) {
        const truth = await Promise.resolve(log.membership(digest));
        if (truth.exists) throw new QedError('busy', 'not now');
        return truth;
      },
    };
    const ends = await client(at);
    // Time advances in small steps, with absence probes succeeding in between.
    for (let step = 1; step <= 5; step++) {
      const seen = ends.get('absence verified') ?? 0;
      await until('absence probes', () => (ends.get('absence verified') ?? 0) >= seen + 2);
      if (step < 5) at.skewMs += 5_000;
    }
    expect(at.alerts).toMatchObject([{ kind: 'outage', subject: 'log: presence probes' }]);
  });

  it.each<[string, (digest: Uint8Array) => unknown]>([
    ['an old snapshot', (digest) => signedLog(batches([1], { shared: 99 })).membership(digest)],
    ['an error', () => Promise.reject(new QedError('busy', 'not now'))],
  ])('repeat a query that the log evades with %s', async (_name, evade) => {
    const at = world();
    let hidden: Uint8Array | undefined;
    let evaded = 0;
    at.lies = {
      membership(digest) {
        const truth = log.membership(digest);
        if (truth.exists) hidden ??= digest;
        if (!hidden || !equalBytes(hidden, digest)) return Promise.resolve(truth);
        evaded += 1;
        at.skewMs += 5_000;
        return Promise.resolve(evade(digest));
      },
    };
    const ends = await client(at);
    await until('a result', () => evaded > 5 || ends.has('presence verified'));
    expect(ends.has('presence verified')).toBe(false);
    expect(at.alerts).toMatchObject([{ kind: 'outage', subject: 'log: presence probes' }]);
  });

  it('report a deeply nested response without keeping it', async () => {
    const at = world();
    const nested: unknown = JSON.parse(`${'['.repeat(20_000)}${']'.repeat(20_000)}`);
    at.lies = { membership: () => Promise.resolve({ nested }) };
    await client(at);
    expect(await raised(at, 'inconsistent')).toMatchObject({ code: 'proof-malformed', evidence: undefined });
  });

  it('record an invalid response as inconclusive evidence', async () => {
    const at = world();
    const other = new Uint8Array(32).fill(1);
    at.lies = { membership: () => Promise.resolve(log.membership(other)) };
    const ends = await client(at);
    const alert = await raised(at, 'inconsistent');
    expect(alert.code).toBe('query-mismatch');
    expect(verdict(alert)).toMatchObject({ kind: 'refused-proof', conclusive: false });
    expect((ends.get('presence refused') ?? 0) + (ends.get('absence refused') ?? 0)).toBeGreaterThan(0);
  });
});

describe('a backlog', () => {
  const long = logOf(1_100);
  const signed = long.snapshots.map(({ version }) => snapshotOf(version, long));
  const offerAll = (audit: Audit, from: number, to: number): void => {
    for (const one of signed.slice(from, to)) audit.offer(one, 'gossip');
  };
  const isRaised = (at: World, what: string): boolean =>
    at.alerts.some(({ kind, subject }) => `${kind} ${subject}` === what);

  it('cannot push a fork out of the snapshots that await the replay', async () => {
    const rejection = (query: keyof LogClient) => (query === 'tile' ? 'busy' : undefined);
    const at = world({ log: long, size: 1_100, rejection });
    const { audit } = await start(at);
    audit.offer(snapshotOf(4, logOf(5, 7)), 'gossip');
    offerAll(audit, 10, 600);
    expect(audit.hasRoom()).toBe(false);
    await until('they are pending', () => audit.stats().waiting === 592);
    const looks = at.looks;
    await until('the next poll', () => at.looks > looks + 1);
    offerAll(audit, 600, 1_100);
    await until('the fork', () => isRaised(at, 'tampering history'));
    expect(audit.stats().dropped).toBe(0);
  });

  it('keeps its age when the oldest snapshots are evicted', async () => {
    const at = world({ log: long, size: 1, rejection: (query) => (query === 'tile' ? 'busy' : undefined) });
    const { audit } = await start(at);
    await looksOn(at);
    at.rejection = (query) => (query === 'incremental' ? undefined : 'busy');
    at.skewMs += 10_000;
    offerAll(audit, 1, 600);
    await until('they are pending', () => audit.stats().newest === 599);
    offerAll(audit, 600, 1_030);
    await until('the eviction', () => audit.stats().newest === 1_029);
    expect(audit.stats().behindMs).toBeGreaterThanOrEqual(10_000);
  });

  it('is an outage for a while if snapshots were dropped unchecked', async () => {
    const at = world({ log: long, size: 1_100 });
    const { audit } = await start(at);
    offerAll(audit, 0, 1_100);
    await until('the alert', () => isRaised(at, 'outage verification'));
    at.skewMs += 60_000;
    await until('its end', () => at.cleared.includes('outage verification'));
  });
});

it('compares the snapshots before a withheld payload, and resumes once it is served', async () => {
  const honest = signedLog(['a', 'b', 'c'].map((event) => payloadRequest([event])));
  const { stored } = honest.state;
  const withheld = stored.get(2)!;
  stored.delete(2);
  const at = world({ log: honest, size: 3 });
  const { audit, coverage } = await start(at);
  audit.offer(snapshotOf(0, honest), 'gossip');
  await until('several retries', () => at.broken !== undefined || at.turns > 3);
  expect([at.broken, coverage.size, audit.stats().waiting]).toEqual([undefined, 2, 1]);
  stored.set(2, withheld);
  await until('the replay has resumed', () => coverage.size === 3);
});
