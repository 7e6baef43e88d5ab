// Reads the chains whose heads a single response has proven.
import { QedError } from '../../base/errors.ts';
import { Lru } from '../../base/lru.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { entriesOf, parseChain } from '../../protocol/proofs/chain-proof.ts';
import { PAGE_EVENTS_MAX, type ChainSelector, type Interval } from '../../protocol/proofs/chain-query.ts';
import { pinnedQuery, type ChainQuery, type VerifiedChain } from '../../protocol/proofs/chain-verify.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { formatSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { rulesEvent } from '../../protocol/system-events/label-rules.ts';
import { tenantIdOf, type Tenant } from '../../protocol/tenant.ts';
import { effectiveHistory, type RuleChange, type RuleHistory } from '../rule-history.ts';
import { chainPage, chainPages } from '../../verify/queries/chain.ts';
import { type PageProof } from '../../verify/queries/matches.ts';
import { queryContext, runPages, runQuery, type Recorded } from '../../verify/live/run-query.ts';
import { type RecordedSession } from '../../verify/live/session.ts';
import { type LogCaller } from '../../verify/live/caller.ts';

export type ChainPage = VerifiedChain & Recorded;

export const OWN_RULES: ChainSelector = { kind: KIND.rules };
export const DEFAULT_RULES: ChainSelector = { kind: KIND.rules, inherited: true };

/** The chains whose heads `effectiveRules` needs. */
export function ruleChains(tenant: Tenant | undefined): readonly ChainSelector[] {
  return tenant ? [OWN_RULES, DEFAULT_RULES] : [OWN_RULES];
}

const CACHED_MAX = 10_000;

/** Verified facts about a prefix of the log, which no later snapshot can change. */
interface Cache {
  readonly rules: Lru<string, RuleHistory>;
  readonly counts: Lru<string, { readonly count: number }>;
}

/**
 * The cache of each client, keyed by its `LogCaller`, which the sessions of all its calls share.
 */
const caches = new WeakMap<LogCaller, Cache>();

export class Heads {
  readonly query: ChainQuery;
  readonly first: ChainPage;
  readonly #session: RecordedSession;
  readonly #signal: AbortSignal | undefined;
  readonly #cache: Cache;

  private constructor(session: RecordedSession, query: ChainQuery, first: ChainPage, signal?: AbortSignal) {
    this.query = query;
    this.first = first;
    this.#session = session;
    this.#signal = signal;
    this.#cache = caches.get(session.caller) ?? { rules: new Lru(CACHED_MAX), counts: new Lru(CACHED_MAX) };
    caches.set(session.caller, this.#cache);
  }

  static async prove(
    session: RecordedSession,
    query: ChainQuery,
    signal: AbortSignal | undefined,
  ): Promise<Heads> {
    const { result, ...recorded } = await runQuery(session, chainPage(query, queryContext(session)), {
      signal,
    });
    return new Heads(session, query, { ...result, ...recorded }, signal);
  }

  /** The number of events in a chain. Undefined if its head was not requested. */
  length(chain: ChainSelector): number | undefined {
    const index = this.indexOf(chain);
    return index < 0 ? undefined : (this.first.heads[index]?.position ?? -1) + 1;
  }

  indexOf({ label, kind, inherited, tenantId }: ChainSelector): number {
    return this.query.chains!.findIndex(
      (chain) =>
        chain.label === label &&
        chain.kind === kind &&
        chain.inherited === inherited &&
        chain.tenantId === tenantId,
    );
  }

  /** The query that reads a chain in the proven snapshot. Undefined if the chain is empty. */
  select(chain: ChainSelector, options: ChainQuery) {
    const { tenant, chains } = this.query;
    return pinnedQuery({ ...options, tenant, chains }, this.first, this.indexOf(chain));
  }

  /** Yields the pages of a query. `limit` applies from the second page on. */
  pages(query: ChainQuery | undefined, limit = PAGE_EVENTS_MAX): AsyncGenerator<ChainPage, unknown> {
    const options = { pinned: this.first.pinned, signal: this.#signal };
    return runPages(this.#session, chainPages(query, limit, queryContext(this.#session)), options);
  }

  /** Fetches a page with only the bounds and the count of a chain's events in the interval. */
  async measure(chain: ChainSelector, interval: Interval): Promise<ChainPage | undefined> {
    for await (const page of this.pages(this.select(chain, { ...interval, limit: 0, payloads: false })))
      return page;
    return undefined;
  }

  /** The number of a chain's events in the interval. `to` must be in the snapshot. */
  async count(chain: ChainSelector, interval: Interval & { readonly to: number }): Promise<number> {
    const key = this.#keyOf(this.query, [chain, interval]);
    const known = this.#cache.counts.peek(key) ?? (await this.measure(chain, interval));
    return this.#cache.counts.get(key, () => ({ count: known?.count ?? 0 })).count;
  }

  async rules(chain: ChainSelector): Promise<RuleHistory> {
    const query = this.select(chain, { order: 'asc' });
    if (!query) return [];
    const key = this.#keyOf(query, [chain.tenantId]);
    const known = this.#cache.rules.peek(key) ?? [];
    const last = known.at(-1)?.version ?? Infinity;
    const head = this.first.heads[this.indexOf(chain)]!;
    // A chain only grows, so a change costs one request however many precede it.
    const extended =
      last < head.version ? [...known, ...(await this.#readRules({ ...query, from: last + 1 }))] : known;
    const isWhole = extended.length === head.position + 1 && extended.at(-1)!.version === head.version;
    const history = isWhole ? extended : await this.#readRules(query);
    this.#cache.rules.delete(key);
    return this.#cache.rules.get(key, () => history);
  }

  /** The tenant's own rules, preceded by those that it inherited. */
  async effectiveRules(): Promise<RuleHistory> {
    return effectiveHistory(...(await Promise.all([this.rules(OWN_RULES), this.rules(DEFAULT_RULES)])));
  }

  async #readRules(query: ChainQuery): Promise<RuleHistory> {
    const changes: RuleChange[] = [];
    for await (const { events } of this.pages(query))
      changes.push(...events.map((event) => ({ version: event.version, rules: decodeRules(event).rules })));
    return changes;
  }

  /**
   * The cache key. It includes the origin, because a recovery can reuse versions but changes the
   * origin.
   */
  #keyOf({ tenant }: ChainQuery, subject: object): string {
    const [origin] = this.first.pinned.signedSnapshot.checkpoint.split('\n', 1);
    return JSON.stringify([origin, encodeHex(tenantIdOf(tenant)), subject]);
  }
}

export function decodeRules({ version, payload }: VerifiedEvent) {
  if (!payload) throw new QedError('payload-withheld', `the log withheld the rules of version ${version}`);
  const value = rulesEvent.decode(payload);
  if (value) return value;
  throw new QedError('log-invalid', `the rules of version ${version} are malformed`);
}

/** The verified response of a page. */
export function responseOf({ inputs, pinned }: Recorded): object {
  const { response } = inputs.find((input) => 'response' in input)!;
  return { ...response, signedSnapshot: formatSignedSnapshot(pinned.signedSnapshot) };
}

export function chainProofOf(page: ChainPage): PageProof {
  const { proof } = parseChain(responseOf(page));
  return { entries: entriesOf(proof), history: proof.history };
}
