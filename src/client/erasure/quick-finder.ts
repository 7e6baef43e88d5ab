// Lets the node select, so that nothing scans the log. The client verifies each match, and applies
// the strict reading itself, so the node can omit an event but cannot get another one erased.
import { QedError } from '../../core/base/errors.ts';
import { hasPassed, type CheckResult } from '../../core/base/verdict.ts';
import { evaluateStrictly } from '../../core/search/evaluate.ts';
import { parseQuery } from '../../core/search/parse.ts';
import { type Hit } from '../../core/search/verify/source.ts';
import { matchOf, type Match } from '../../core/search/verify/match.ts';
import { NodeRun } from '../../core/search/verify/quick/node-run.ts';
import { UNCHECKED } from '../../core/verify/checks.ts';
import { tenantName } from '../../core/verify/live/session.ts';
import { counted } from '../counted.ts';
import { tenantOrAll } from '../read-scope.ts';
import { type QuickStatus, type SearchBounds } from '../search/api.ts';
import { quickStatusOf } from '../search/quick/status.ts';
import { readRequest } from '../search/request.ts';
import {
  countRemaining,
  earlierAmong,
  planOf,
  readErasures,
  requireUsable,
  type Finder,
  type LoggedReason,
  type Selection,
} from './finder.ts';
import { NearMissCollector } from './near-misses.ts';
import { erasureProof, proofOfVersions } from './proof.ts';

/** The remedy is part of the message, because a verdict's check shows no hint. */
const NOT_LOOKED_FOR =
  'no proof was saved: a quick erasure finds earlier erasures only in the tenants where it erases. Repeat it with --tenant, or without --quick';

export function quickFinder(selection: Selection): Finder {
  const { session, tenant, query, control } = selection;
  const parsed = parseQuery(query);
  let verdict: Finder['verdict'] = UNCHECKED;
  let previewed = -1;
  /** The tenants whose erasures are read. The default tenant is null. */
  let tenants: readonly (string | null)[] = [];
  let isOneTenant = false;
  let withReason: readonly number[] = [];

  /** Starts a quick search. `selected` yields those of its matches that the erasure selects. */
  function ask(text: string, bounds: SearchBounds, collector?: NearMissCollector) {
    const { signal, onProgress } = control();
    const now = Math.floor(session.now());
    const request = readRequest(text, { ...tenantOrAll(tenant), ...bounds, order: 'asc', signal }, now);
    const strict = new Set<number>();
    function observe(hit: Hit): void {
      if (evaluateStrictly(parsed, hit.searched) === true) strict.add(hit.event.version);
      collector?.observe(hit.searched, () => matchOf(session, hit, request));
    }
    const report = () =>
      onProgress?.({ phase: 'searching', done: run.result.searched.to + 1, total: run.result.at + 1 });
    const run: NodeRun = new NodeRun(session, { ...request, now, cursor: undefined, observe, report });
    async function* selected(): AsyncGenerator<Match, void> {
      for await (const match of run.matches()) if (strict.delete(match.version)) yield match;
    }
    return { result: run.result, selected, status: () => quickStatusOf(run.result, true) };
  }

  /** Returns false if the node could not search every payload. */
  async function collectElsewhere(collector: NearMissCollector, wider: string): Promise<boolean> {
    const second = ask(wider, { to: previewed }, collector);
    for await (const _ of second.selected());
    control().signal?.throwIfAborted();
    return second.status().verdict.status === 'partial';
  }

  return {
    async preview() {
      const collector = new NearMissCollector(query);
      const { widerQuery } = collector;
      collector.skip();
      const first = ask(query, {}, widerQuery === undefined ? collector : undefined);
      const plan = await planOf(selection, first.selected());
      const status = first.status();
      requireUsable(selection, status, first.result.scope?.isScopeEmpty === true);
      verdict = { ...status.verdict, checks: [...status.verdict.checks, ...checkExpired(status)] };
      previewed = status.snapshotVersion;
      isOneTenant = tenant !== undefined || first.result.scope?.owner !== undefined;
      tenants = (isOneTenant ? [tenantName(tenant ?? undefined)] : [...plan.versions.keys()]).map(
        (name) => name ?? null,
      );
      const isComplete = widerQuery === undefined || (await collectElsewhere(collector, widerQuery));
      return { ...plan, status, nearMisses: collector.result(isComplete, status.notes) };
    },
    get verdict() {
      return verdict;
    },
    async earlierErasures(reason) {
      if (isOneTenant) return earlierAmong(await readErasures(selection), reason);
      const erasures: LoggedReason[][] = [];
      for (const one of tenants) erasures.push(await readErasures({ ...selection, tenant: one }));
      ({ withReason } = earlierAmong(
        erasures.flat().sort((a, b) => a.version - b.version),
        reason,
      ));
      // Only a scan would find the erasures of the other tenants, so any version may be one.
      return { range: { from: 0, to: previewed }, withReason };
    },
    async recheck(plan) {
      const since = ask(query, { from: previewed + 1 });
      const later = await planOf(selection, since.selected());
      const problems = since.status().verdict.checks.filter(({ status }) => !hasPassed(status));
      return {
        ...(await countRemaining(selection, plan, later)),
        verdict: { ...verdict, checks: [...verdict.checks, ...problems] },
      };
    },
    async *save(reason, own) {
      const versions = [...withReason, ...own];
      const coverage = { tenants, selectedBy: 'node' } as const;
      if (isOneTenant) yield* erasureProof(session, tenant, reason, own, coverage);
      else if (versions.length > 0) yield* proofOfVersions(session, reason, versions, coverage);
      else throw new QedError('result-incomplete', NOT_LOOKED_FOR);
    },
  };
}

/** A node searches no expired event, whereas a complete search can select one by its labels. */
function checkExpired({ unsearched: { expired } }: QuickStatus): readonly CheckResult[] {
  const message = `the node could not search ${counted(expired, 'expired event')}, whose payloads may still be on a disk`;
  return expired > 0 ? [{ name: 'erasure', status: 'partial', message }] : [];
}
