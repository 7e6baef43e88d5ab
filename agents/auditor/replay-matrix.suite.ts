// Runs every rule violation through all four callers of the replay pipeline.
import { loggerTo } from '../../testutils/fixtures/silent-logger.ts';
import { join } from 'node:path';
import { copyVerdict } from '../../src/server/archive/copy-verdict.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { concatAll } from '../../src/core/crypto/encoding.ts';
import { encodeHeaderPage, encodePayloadPage } from '../../src/server/runtime/catch-up/catch-up-protocol.ts';
import { catchUpRoutes } from '../../src/server/runtime/catch-up/catch-up-server.ts';
import { catchUp } from '../../src/server/runtime/catch-up/catch-up.ts';
import { restore } from '../../src/server/recovery/restore.ts';
import { isRequired } from '../../src/server/state/retention.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { openStateMachine } from '../../src/server/state/open-state-machine.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { forgedLog } from '../../testutils/adversarial/forgeries/forged-log.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { applyRecord } from '../../testutils/fixtures/records.ts';
import { batchOf, type SignedLog, NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { type AlertInput } from '../runtime/alerts/alerts.ts';
import { watchConditions } from '../runtime/alerts/conditions.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { Audit } from './audit-loop.ts';
import { type AuditOptions, audit } from './one-shot/audit.ts';
import { TABLES } from '../../src/server/administration/tables.ts';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { type Files } from '../../src/server/storage/archive-files.ts';
import { entryAt } from '../../src/core/trees/history/reader.ts';
import { readersOf } from '../../testutils/fixtures/replay-inputs.ts';
import { forgedEvents } from '../../testutils/adversarial/forgeries/forged-events.ts';
import { ruleViolations, type Scenario } from '../../testutils/adversarial/forgeries/rule-violations.ts';
import { openReplayer, type AuditScope } from './pass.ts';
import { createRouter } from '../../src/server/consensus/peers/peer-call.ts';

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

const openState = () => openStateMachine({ tables: TABLES, store: openMemoryStore(), hash });

export const auditOf = ({ log, files, readers }: Forged, options: Partial<AuditOptions> = {}) =>
  audit({
    files,
    readers,
    trust: trustKey(log),
    hash,
    others: [],
    now: Date.now,
    onProgress: () => undefined,
    ...options,
  });

export async function openAgent(
  { log, signed, files, readers }: Pick<Forged, 'log' | 'signed' | 'files' | 'readers'>,
  scope: AuditScope = {},
  statePath?: string,
) {
  const alerts: AlertInput[] = [];
  const lines: string[] = [];
  const raise = (alert: AlertInput): void => void alerts.push(alert);
  const now = Date.now;
  const replayer = await openReplayer({ ...scope, trust: trustKey(log), hash, now, statePath });
  const tracker = { head: signed, offer: () => undefined, pending: () => [], knownSize: () => 0 };
  const conditions = watchConditions({ raise, clear: () => undefined, now });
  const agent = new Audit({
    log,
    raise,
    now,
    files,
    readers,
    replayer,
    tracker,
    conditions,
    logger: loggerTo((line) => lines.push(line)),
    primitives: NATIVE,
  });

  /** The tracker reaches the end of the log during the pass. */
  function advance(target = signed): Promise<boolean> {
    tracker.head = target;
    const pass = agent.advance();
    tracker.head = signed;
    return pass.finally(() => agent.watch());
  }
  return { agent, advance, alerts, lines, close: replayer.close };
}

async function runAgent(forged: Forged, ends: readonly number[], scope?: AuditScope): Promise<Reported> {
  const { agent, advance, alerts, close } = await openAgent(forged, scope);
  const problems = await reported(async () => {
    for (const version of ends) await advance(forged.snapshotAt(version));
    return alerts;
  });
  // The agent cosigns exactly the sizes for which it has a root.
  expect(agent.rootAt(forged.size) === undefined).toBe(problems.length > 0);
  await close();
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
    const remote = await openState();
    const local = await openState();
    for (const [at, input] of batches.entries()) {
      const { index, time, ...request } = batchOf(at + 1, input);
      await applyRecord(remote, index, { time, requests: [request] });
    }
    const serve = createRouter(
      catchUpRoutes({ state: remote, sign: () => signed, reach: () => Promise.resolve() }),
    );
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
    const missing = await local.payloads.missing(0, size);
    return missing
      .filter((version) => isRequired(local, version, Date.now()))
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
