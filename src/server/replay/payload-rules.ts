// Accounts for every stored payload: present, erased with proof, expired, or withheld.
import { QedError } from '../../core/base/errors.ts';
import { Lru } from '../../core/base/lru.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { followsRules } from '../../core/protocol/label-rules/derive.ts';
import { labelDigest } from '../../core/protocol/labels.ts';
import { payloadProblems, type PayloadClaim } from '../../core/protocol/named-payload.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import { erasureCovers, erasureEvent } from '../../core/protocol/system-events/erasure.ts';
import { type ExpiringEvent } from '../../core/protocol/system-events/retention.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { effectiveRules } from '../../core/protocol/system-events/label-rules.ts';
import { isTenantName } from '../../core/protocol/tenant.ts';
import { createTenantCache } from '../../core/protocol/tenant-cache.ts';
import { invalidItem, readEvent, type ReplayedEvent } from './events.ts';
import { falseDerivedLabels } from './header-rules.ts';
import { type LogSource, type PayloadItem } from './log-source.ts';
import { violation, type Violation } from './public-rules.ts';
import { type CheckResult } from '../../core/base/verdict.ts';
import { payloadStatus } from '../../core/protocol/proofs/payloads.ts';
import { unlessLost } from '../storage/sealed/gaps.ts';

/** Counts client events with `stored` = 1. */
export type PayloadCounts = Record<'present' | 'erased' | 'expired' | 'withheld', number>;

export function emptyCounts(): PayloadCounts {
  return { present: 0, erased: 0, expired: 0, withheld: 0 };
}

/** Corrects the counts once all holds are known: a held payload is withheld, not expired. */
export function raiseWithheld(counts: PayloadCounts, required: number): void {
  const added = Math.max(0, required - counts.withheld);
  counts.expired = Math.max(0, counts.expired - added);
  counts.withheld += added;
}

export function payloadsCheck({
  present,
  erased,
  expired,
  withheld,
}: PayloadCounts): CheckResult<'payloads'> {
  const message = `${present} present, ${erased} erased, ${expired} expired, ${withheld} withheld.`;
  return withheld === 0
    ? { name: 'payloads', status: 'verified', message }
    : { name: 'payloads', status: 'incomplete', code: 'payload-withheld', message };
}

export interface AccountingOptions {
  readonly counts?: PayloadCounts | undefined;
  /** The verifier's clock. */
  readonly now?: (() => number) | undefined;
  /** Makes a withheld payload a violation. Otherwise it is only counted. */
  readonly requiresPayloads?: boolean | undefined;
  /** Rejects an item at a version that stores no payload. A copy ignores it instead. */
  readonly rejectsExtraItems?: boolean | undefined;
  /** True if an expired payload is still required. Without it, the caller must apply the holds. */
  readonly isHeld?: ((event: ExpiringEvent) => Promise<boolean>) | undefined;
}

export interface PayloadCheckOptions extends AccountingOptions {
  readonly hash: Hash;
  readonly source: Pick<LogSource, 'headers' | 'payloads' | 'provenEntry'>;
}

export interface PayloadConfig {
  readonly tenantSecret: Uint8Array | undefined;
  /** The configuration before a version. If given, the label rules are applied again. */
  readonly configAt?: (version: number) => LogView;
}

/** Receives consecutive events with their payloads or proven tombstones. */
export type OnPage = (events: readonly ReplayedEvent[], items: readonly PayloadItem[]) => Promise<void>;

/** Checks consecutive events up to the first violation. Throws for wrong bytes or names. */
export type PayloadCheck = (
  events: readonly ReplayedEvent[],
  config: PayloadConfig,
  onPage?: OnPage,
) => Promise<Violation | undefined>;

type Outcome = keyof PayloadCounts | Violation;

interface Hashed {
  readonly claim: PayloadClaim;
  readonly problem: string | undefined;
}

const CACHED_ERASURES = 256;

export function createPayloadCheck(options: PayloadCheckOptions): PayloadCheck {
  const { hash, source, counts = emptyCounts() } = options;
  const reader = source.payloads;
  if (!reader) return () => Promise.resolve(undefined);
  let secret: Uint8Array | undefined;
  const tenantOf = createTenantCache(hash, () => secret);

  /** Hashes the payloads of a page together. An item without a payload has no result. */
  function hashPage(events: readonly ReplayedEvent[], page: readonly PayloadItem[]): (Hashed | undefined)[] {
    const claims = page.map((item, at) =>
      item && 'payload' in item
        ? { event: events[at]!, item, tenant: isTenantName(item.tenant) ? tenantOf(item.tenant) : undefined }
        : undefined,
    );
    const present = claims.filter((claim) => claim !== undefined);
    const problems = payloadProblems(hash, present);
    let next = 0;
    return claims.map((claim) => claim && { claim, problem: problems[next++] });
  }

  /** Synchronous, because awaiting every payload is slow. */
  const checkPresent = (version: number, { claim, problem }: Hashed, config?: LogView): Outcome => {
    if (problem !== undefined)
      throw invalidItem(reader, version, 'payload-mismatch', `the payload at version ${version} ${problem}`);
    return !config || hasDerivedLabels(hash, claim, config) ? 'present' : falseDerivedLabels(version);
  };

  async function readPage(events: readonly ReplayedEvent[]): Promise<readonly PayloadItem[]> {
    if (!options.rejectsExtraItems && !events.some(hasPayload)) return events.map(() => undefined);
    const from = events[0]!.version;
    const items = await reader!.items(from, from + events.length);
    if (items.length > 0) return items.slice(0, events.length);
    throw new QedError('payloads-unavailable', `cannot read payloads from version ${from}: empty response`);
  }

  return async (events, { tenantSecret, configAt }, onPage) => {
    secret ??= tenantSecret;
    const checkAbsent = createAbsenceCheck(options);
    let invalid: Violation | undefined;
    for (let at = 0; at < events.length && !invalid;) {
      const accepted: PayloadItem[] = [];
      const rest = events.slice(at);
      const page = await readPage(rest);
      const hashed = hashPage(rest, page);
      for (const item of page) {
        const event = events[at + accepted.length]!;
        if (!hasPayload(event)) {
          if (item && options.rejectsExtraItems) {
            const reason = `version ${event.version} has a payload or tombstone, but its event stores none`;
            throw invalidItem(reader, event.version, 'payload-mismatch', reason);
          }
          accepted.push(undefined);
          continue;
        }
        const checked =
          item && 'payload' in item
            ? checkPresent(event.version, hashed[accepted.length]!, configAt?.(event.version))
            : checkAbsent(event, item?.erasedBy);
        const outcome = checked instanceof Promise ? await checked : checked;
        if (typeof outcome !== 'string') {
          invalid = outcome;
          break;
        }
        counts[outcome] += 1;
        accepted.push(outcome === 'present' || outcome === 'erased' ? item : undefined);
      }
      if (accepted.length > 0) await onPage?.(events.slice(at, at + accepted.length), accepted);
      at += accepted.length;
    }
    return invalid;
  };
}

function hasPayload({ kind, header }: ReplayedEvent): boolean {
  return kind === KIND.client && header.stored;
}

function createAbsenceCheck(options: PayloadCheckOptions) {
  const { hash, source, now = Date.now, requiresPayloads, isHeld } = options;
  const erasures = new Lru<number, ReturnType<typeof readErasure>>(CACHED_ERASURES);
  async function readErasure(version: number) {
    // A tombstone whose erasure is lost proves nothing.
    const event = await unlessLost(() => readEvent(source, hash, version));
    const erasure =
      event?.kind === KIND.erasure && event.payload ? erasureEvent.decode(event.payload) : undefined;
    return (
      event && {
        version,
        time: event.time,
        tenantId: event.header.tenantId,
        ranges: [],
        reason: '',
        ...erasure,
      }
    );
  }

  return async ({ version, kind, header }: ReplayedEvent, by: number | undefined): Promise<Outcome> => {
    const erasure = by === undefined ? undefined : await erasures.get(by, () => readErasure(by));
    if (erasure) {
      if (!erasureCovers(erasure, { version, kind, tenantId: header.tenantId })) {
        const reason = `the payload at version ${version} is marked as erased, but version ${erasure.version} does not erase it`;
        const error = invalidItem(source.payloads ?? {}, version, 'erasure-mismatch', reason);
        return { kind: 'violation', rule: 'unlogged-erasure', version, error };
      }
    }
    // The clock is read after the source, because a payload may expire during a long replay.
    const clock = { now: now() };
    const proven = erasure && erasure.time <= clock.now + SKEW_MS ? erasure : undefined;
    const status = payloadStatus({ version, kind, erasedBy: proven?.version }, header, proven, clock);
    const event = { version, tenantId: header.tenantId, expiresAt: header.expiresAt };
    if (status === 'erased' || (status === 'expired' && !(await isHeld?.(event)))) return status;
    if (!requiresPayloads) return 'withheld';
    return violation(
      'withheld',
      version,
      'payload-withheld',
      `the payload at version ${version} is withheld`,
    );
  };
}

/** The claim must be verified: the digests of its names are taken from its header. */
function hasDerivedLabels(
  hash: Hash,
  { event: { header }, item, tenant }: PayloadClaim,
  config: LogView,
): boolean {
  function digestOf(name: string): Uint8Array {
    const at = item.labels.indexOf(name, header.given.length);
    return at < 0 ? labelDigest(hash, name, tenant) : header.derived[at - header.given.length]!.labelDigest;
  }
  return followsRules(header, item.payload, effectiveRules(config, header.tenantId), digestOf);
}
