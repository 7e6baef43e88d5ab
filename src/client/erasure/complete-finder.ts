// Selects by a complete search, which reads the log or a tenant's chain once. The near misses and
// the earlier erasures are observed on the way, and the final check continues the same search.
import { QedError } from '../../core/base/errors.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { type VerifiedEvent } from '../../core/protocol/proofs/payloads.ts';
import { dependsOnRules } from '../../core/search/plan.ts';
import { matchOf } from '../../core/search/verify/match.ts';
import { type SearchObserver } from '../../core/search/verify/progress.ts';
import { type Hit, type SearchRequest } from '../../core/search/verify/source.ts';
import { erasureIn } from '../../core/verify/queries/erasure.ts';
import { tenantOrAll } from '../read-scope.ts';
import { type SearchStatus } from '../search/api.ts';
import { readRequest } from '../search/request.ts';
import { DescribedRun } from '../search/status.ts';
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

/** With `scan`, no chain replaces the versions, unless the credential can read nothing else. */
export function completeFinder(selection: Selection, scan: boolean): Finder {
  const { session, tenant, query, control } = selection;
  const options = { ...tenantOrAll(tenant), order: 'asc', system: false, strict: true, scan } as const;
  const request = { ...readRequest(query, options, session.now()), ignoresLabels: scan };
  const collector = new NearMissCollector(query);
  const { observed } = collector;
  const collect = {
    observe: (read: Hit) => collector.observe(read.searched, () => matchOf(session, read, request)),
    skip: () => collector.skip(),
  };
  /** The system events that a scan of all tenants has passed. No chain lists them all. */
  const passed = { erasures: [] as LoggedReason[], lastRules: -1 };
  /** True if the preview has scanned all tenants, so that `passed` has all their erasures. */
  let hasAllErasures = false;
  let isCollecting = observed !== undefined;

  const main = start(
    { observed },
    {
      // The index skips the near misses, so they need a search of their own.
      begin({ route }) {
        if (route === 'label-chains') isCollecting = false;
      },
      observe(read) {
        if (isCollecting) collect.observe(read);
      },
      skip() {
        if (isCollecting) collect.skip();
      },
      pass,
    },
  );
  const { result } = main.run;
  const spansTenants = () => result.source?.route === 'versions' && result.source.owner === undefined;

  function start(changed: Partial<SearchRequest>, observer?: Partial<SearchObserver>): DescribedRun {
    const current = {
      ...request,
      ...changed,
      // The final check continues the preview's search under the signal of the run.
      get signal() {
        return control().signal;
      },
    };
    const report = ({ read, total }: SearchStatus) =>
      control().onProgress?.({ phase: 'searching', done: read, total });
    return new DescribedRun(session, current, report, observer);
  }

  function pass(event: VerifiedEvent): void {
    const { kind, version, payload } = event;
    if (!spansTenants()) return;
    if (kind === KIND.rules) passed.lastRules = version;
    if (kind !== KIND.erasure) return;
    if (!payload)
      throw new QedError('payload-withheld', `the log withheld the erasure of version ${version}`);
    passed.erasures.push({ version, reason: erasureIn(event)?.reason });
  }

  /** Returns false if that search is incomplete, which does not prevent an erasure by the index. */
  async function collectByScan(): Promise<boolean> {
    if (!observed) return true;
    const bounds = { to: result.snapshotVersion };
    const second = start({ query: observed, observed, bounds }, collect);
    await second.run.forEachHit(() => undefined);
    control().signal?.throwIfAborted();
    return second.status.verified;
  }

  /** True if a label rule that was logged after `version` can change which older events match. */
  function hasNewRules(version: number): boolean {
    return dependsOnRules(request) && Math.max(passed.lastRules, main.status.rulesChangedAt ?? -1) > version;
  }

  return {
    async preview() {
      const plan = await planOf(selection, main.run.matches());
      const { status } = main;
      requireUsable(selection, status, status.isScopeEmpty);
      hasAllErasures = spansTenants();
      const isComplete = isCollecting || (await collectByScan());
      isCollecting = false;
      return { ...plan, status, nearMisses: collector.result(isComplete) };
    },
    get verdict() {
      return main.status.verdict;
    },
    async earlierErasures(reason) {
      return earlierAmong(hasAllErasures ? passed.erasures : await readErasures(selection), reason);
    },
    async recheck(plan) {
      const previewed = result.snapshotVersion;
      const later = await planOf(selection, main.run.poll(request));
      if (!hasNewRules(previewed))
        return { ...(await countRemaining(selection, plan, later)), verdict: main.status.verdict };
      const again = start({});
      return { ...(await planOf(selection, again.run.matches())), verdict: again.status.verdict };
    },
    save(reason, own) {
      const isScan =
        result.source?.route === 'versions' && main.status.verdict.reliesOnIndex !== 'completeness';
      const coverage = { selectedBy: isScan ? 'scan' : 'index' } as const;
      if (!hasAllErasures) return erasureProof(session, tenant, reason, own, coverage);
      const { withReason } = earlierAmong(passed.erasures, reason);
      return proofOfVersions(session, reason, [...withReason, ...own], coverage);
    },
  };
}
