// Runs every rule violation through all four callers of the replay pipeline.
import { join } from 'node:path';
import { copyVerdict } from '../../src/archive/copy-verdict.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { concatAll } from '../../src/crypto/encoding.ts';
import { encodeHeaderPage, encodePayloadPage } from '../../src/node/catch-up/catch-up-protocol.ts';
import { createCatchUpServer } from '../../src/node/catch-up/catch-up-server.ts';
import { catchUp } from '../../src/node/catch-up/catch-up.ts';
import { restore } from '../../src/recovery/restore.ts';
import { isOwed } from '../../src/node/read/withheld-payloads.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { openReplica } from '../../src/replay/audit-replica.ts';
import { openStateMachine } from '../../src/state/open-state-machine.ts';
import { openMemoryStore } from '../../src/storage/memory.ts';
import { tileBytes } from '../../src/trees/history/tlog-tiles.ts';
import { forgedLog } from '../../testutils/adversarial/forgeries/forged-log.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { applyRecord } from '../../testutils/fixtures/records.ts';
import { batchOf, type SignedLog, NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { openCoverage, type CoverageOptions } from './coverage.ts';
import { type AuditOptions, audit } from './one-shot/audit.ts';
import { createRateLimiter } from './rate-limiter.ts';
import { TABLES } from '../../src/features/tables.ts';
import { verifyEvidence } from '../../src/verify/evidence/verify.ts';
import { versionsFrom } from '../../src/state/payloads.ts';
import { type Files } from '../../src/storage/archive-files.ts';
import { entryAt } from '../../src/trees/history/reader.ts';
import { readersOf } from '../../testutils/fixtures/replay-inputs.ts';
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { ruleViolations, type Scenario } from '../../testutils/adversarial/forgeries/rule-violations.ts';
import { type AuditScope } from './private-data.ts';

const { hash } = NATIVE;
const { signal } = new AbortController();

export function build({ batches, forge = {}, signs, serves, servesPrivate, payload }: Scenario) {
  const honest = signedLog(batches);
  const change = (of: SignedLog, how: Scenario['signs']) =>
    forgedLog(of, (entry, version) => (how && version === 1 ? how(entry) : entry));
  const signer = change(forgedEvents(honest, forge), signs);
  const [changed = -1, replacement] = payload ?? [];
  const { stored } = honest.state;
  if (replacement && typeof replacement === 'object')
    stored.set(changed, { ...stored.get(changed)!, ...replacement });
  else stored.delete(changed);
  const { state } = signer;
  const unsigned = servesPrivate ? forgedEvents(honest, servesPrivate).state : state;
  const erasedBy = (version: number) =>
    version === changed && typeof replacement === 'number' ? replacement : state.payloads.erasedBy(version);
  const served = {
    ...change(signer, serves),
    state: { ...unsigned, payloads: { ...state.payloads, erasedBy } },
  };
  const get: Files['get'] = (path) =>
    filesOfLog(/^(checkpoint|tile\/\d)/.test(path) ? signer : served).get(path);
  const { size } = honest.balloon;
  const snapshotAt = (version: number) => parseSignedSnapshot(signer.signedSnapshot(version));
  const files = { ...filesOfLog(signer), get };
  return {
    log: honest.trust.log,
    signed: snapshotAt(size - 1),
    snapshotAt,
    size,
    batches,
    served,
    files,
    readers: readersOf(() => served),
  };
}

export type Forged = ReturnType<typeof build>;
/** The problems that a caller reports. */
type Reported = readonly {
  readonly code?: ErrorCode | undefined;
  readonly message: string;
  readonly evidence?: unknown;
}[];

const openState = () => openStateMachine({ tables: TABLES, store: openMemoryStore(), hash, durable: false });
const unexpected = (): Promise<never> => Promise.reject(new Error('unexpected request'));

export const auditOf = ({ log, files, readers }: Forged, options: Partial<AuditOptions> = {}) =>
  audit({ files, readers, log, hash, others: [], now: Date.now, onProgress: () => undefined, ...options });

export async function openAgent(
  { log, signed, served, files, readers }: Forged,
  scope: AuditScope = {},
  saved: Partial<Pick<CoverageOptions, 'replica' | 'state' | 'statePath'>> = {},
) {
  const alerts: AlertInput[] = [];
  const raise = (alert: AlertInput): void => void alerts.push(alert);
  const coverage = openCoverage({
    log,
    raise,
    signal,
    onSigned: () => undefined,
    files,
    readers,
    ...scope,
    primitives: NATIVE,
    conditions: watchConditions({ raise, clear: () => undefined, now: Date.now }),
    client: {
      tile: (name) => Promise.resolve(tileBytes(served.balloon.view, name)),
      covering: () => Promise.resolve(signed),
      latest: () => Promise.resolve(signed),
      failover: () => undefined,
      published: unexpected,
      incremental: unexpected,
      membership: unexpected,
    },
    limiter: createRateLimiter({
      widthMax: 1,
      slowMs: Infinity,
      now: Date.now,
      sleep: () => Promise.resolve(),
    }),
    prove: () => Promise.resolve(undefined),
    replica: await openReplica({ hash, publicOnly: scope.publicOnly, onEvent: () => undefined }),
    state: openMemoryStore(),
    below: () => 0,
    keepsFiles: true,
    statePath: saved.statePath,
    ...saved,
  });
  return { coverage, alerts };
}

async function runAgent(forged: Forged, ends: readonly number[], scope?: AuditScope): Promise<Reported> {
  const { coverage, alerts } = await openAgent(forged, scope);
  const problems = await reported(async () => {
    for (const version of ends) await coverage.advance(forged.snapshotAt(version));
    return alerts;
  });
  // The agent cosigns exactly the sizes for which it has a root.
  expect(coverage.rootAt(forged.size) === undefined).toBe(problems.length > 0);
  await coverage.close();
  return problems;
}

function reported(run: () => Promise<Reported>): Promise<Reported> {
  return run().catch((error: unknown) => {
    if (error instanceof QedError) return [error];
    throw error;
  });
}

export const summary = ([problem]: Reported): string =>
  problem ? `${problem.code}: ${problem.message}` : 'accepted';

export const callers = {
  async 'catch-up'({ log, signed, size, batches, served, readers }: Forged): Promise<Reported> {
    const [remote, local] = [await openState(), await openState()];
    for (const [at, input] of batches.entries()) {
      const { index, time, ...request } = batchOf(at + 1, input);
      await applyRecord(remote, index, { time, requests: [request] });
    }
    const serve = createCatchUpServer({ state: remote, sign: () => signed, reach: () => Promise.resolve() });
    async function fetch(path: string): Promise<Uint8Array> {
      const [what, , to] = path.split('/');
      const next = Number(to);
      if (what === 'entries')
        return concatAll(versionsFrom(0, size).map((version) => entryAt(served.balloon.view, version)));
      if (what === 'headers') return encodeHeaderPage(await readers.headers.items(0, next));
      const rows = [...served.state.stored.values()].filter(({ version }) => version < next);
      return what === 'events' ? encodePayloadPage({ next, rows }) : (await serve(path))!;
    }
    await catchUp({ ...NATIVE, state: local, peers: [{ nodeId: 'peer', fetch }], index: 1, log, signal });
    expect(local.balloon.snapshot).toEqual(signed.snapshot);
    const missing = await local.payloads.withheld(0, size);
    return missing
      .filter((version) => isOwed(local, version, Date.now()))
      .map((version) => ({
        code: 'payload-withheld',
        message: `${version}`,
      }));
  },
  restore: ({ log, files, size }: Forged): Promise<Reported> =>
    withTempDir(async (directory) => {
      const restored = await restore({ tables: TABLES, files, log, hash, path: join(directory, 'data') });
      expect(restored.size).toBe(size);
      return copyVerdict({ ...restored, from: 0 }, 'payloads').checks.filter(
        ({ status }) => status !== 'verified',
      );
    }),
  async audit(forged: Forged, scope?: AuditScope): Promise<Reported> {
    const result = await auditOf(forged, scope);
    const problems = result.checks.filter(({ status }) => status !== 'verified');
    const isIncomplete = /^(payload-withheld|erasure-time|format-unsupported)/.test(summary(problems));
    if (problems[0]) expect(result.status).toBe(isIncomplete ? 'incomplete' : 'failed');
    return problems;
  },
  agent: (forged: Forged, scope?: AuditScope) => runAgent(forged, [forged.size - 1], scope),
  // Predecessors of links are in earlier segments, and tombstones name erasures beyond the head.
  'agent, batch by batch': (forged: Forged, scope?: AuditScope) =>
    runAgent(
      forged,
      forged.served.snapshots.map(({ version }) => version),
      scope,
    ),
};

/**
 * The callers share their rules. The fast tier therefore runs every violation through the audit,
 * and through half of the others once for each error code, or where their result differs.
 */
export function testViolations(tier: 'fast' | 'extended'): void {
  const codes = new Set<string | undefined>();
  for (const [name, scenario, expected, byCaller] of ruleViolations) {
    const code = /[a-z-]+/.exec(String(expected))?.[0];
    const isFirst = !codes.has(code);
    codes.add(code);
    for (const [at, [caller, run]] of Object.entries(callers).entries()) {
      const hasTurn = code === 'accepted' || code === 'payload-withheld' || (at + codes.size) % 2 === 0;
      const isFast = caller === 'audit' || (isFirst && hasTurn) || byCaller?.[caller] !== undefined;
      if (isFast !== (tier === 'fast')) continue;
      it(`${caller} judges ${name}`, async () => {
        const forged = build(scenario);
        const problems = await reported(() => run(forged));
        expect(summary(problems)).toMatch(byCaller?.[caller] ?? expected);
        if (caller === 'catch-up' || caller === 'restore' || byCaller?.[caller]) return;
        const proven = problems.flatMap(({ evidence }) =>
          evidence === undefined
            ? []
            : verifyEvidence(JSON.parse(JSON.stringify(evidence)), { log: forged.log }, NATIVE),
        );
        expect(proven).toMatchObject(
          scenario.evidence ? [{ kind: scenario.evidence, conclusive: true }] : [],
        );
      });
    }
  }
}
