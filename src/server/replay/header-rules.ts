// The rules for headers and system events. Each event is judged by the configuration at its own
// version. Links are checked by the replica.
import { equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { type Header } from '../../core/protocol/header.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { deriveLabels } from '../../core/protocol/label-rules/derive.ts';
import { labelDigest } from '../../core/protocol/labels.ts';
import { SKEW_MS } from '../../core/protocol/limits.ts';
import { referencedVersion, systemEventOf, type LogView } from '../../core/protocol/system-events/index.ts';
import { expiresAtOf } from '../../core/protocol/system-events/retention.ts';
import { effectiveRules } from '../../core/protocol/system-events/label-rules.ts';
import { isDefaultTenant } from '../../core/protocol/tenant.ts';
import { parseWriter } from '../../core/protocol/writer-identity.ts';
import { planSystemEvent, type ValidSystemEvent } from '../state/system-rows.ts';
import { type ReplayedEvent } from './events.ts';
import { violation, type Violation } from './public-rules.ts';
import { tenantViolation } from '../../core/protocol/system-events/tenant-secret.ts';

export interface HeaderContext {
  readonly hash: Hash;
  /** The verifier's clock. */
  readonly now: number;
  /** The time of an earlier entry. */
  readonly timeAt: (version: number) => Promise<number>;
}

/** Returns the system events before the first violation. */
export async function checkHeaders(
  events: readonly ReplayedEvent[],
  before: LogView,
  context: HeaderContext,
): Promise<{ readonly systemEvents: readonly ValidSystemEvent[]; readonly invalid?: Violation }> {
  const systemEvents: ValidSystemEvent[] = [];
  for (const event of events) {
    const config = systemEvents.at(-1)?.view ?? before;
    const result = event.payload
      ? await checkSystemEvent(event, event.payload, config, context)
      : checkClientHeader(context.hash, event, config);
    if (result?.kind === 'violation') return { systemEvents, invalid: result };
    if (result) systemEvents.push(result);
  }
  return { systemEvents };
}

/** Maps a version to the configuration before it. */
export function configLookup(
  before: LogView,
  systemEvents: readonly ValidSystemEvent[],
): (version: number) => LogView {
  const changes = systemEvents.filter(({ view }, at) => view !== (systemEvents[at - 1]?.view ?? before));
  return (version) => changes.findLast((change) => change.version < version)?.view ?? before;
}

async function checkSystemEvent(
  { kind, version, time, header: { tenantId } }: ReplayedEvent,
  payload: Uint8Array,
  config: LogView,
  { hash, now, timeAt }: HeaderContext,
): Promise<ValidSystemEvent | Violation> {
  const type = systemEventOf(kind);
  if (!type)
    return violation(
      'unknown-kind',
      version,
      'format-unsupported',
      `version ${version} has the unknown kind ${kind}`,
    );
  const referenced = referencedVersion(type, payload) ?? version;
  const referencedTime = referenced < version ? await timeAt(referenced) : time;
  const planned = planSystemEvent(
    hash,
    { kind, version, time, tenantId, payload },
    config,
    () => referencedTime,
  );
  if (typeof planned === 'string') return violation('system-event', version, 'log-invalid', planned);
  // A future date would let an erasure pass the minimum age.
  if (kind === KIND.erasure && time > now + SKEW_MS)
    return violation(
      'erasure-time',
      version,
      'erasure-time',
      `the erasure at version ${version} is dated in the future`,
    );
  return planned;
}

function checkClientHeader(hash: Hash, event: ReplayedEvent, config: LogView): Violation | undefined {
  const { version, header } = event;
  const tenant = tenantViolation(hash, config, header.tenantId);
  if (tenant !== undefined)
    return violation('header', version, 'log-invalid', `version ${version} ${tenant}`);
  return (
    expiryViolation(event, config) ??
    (hasFixedLabels(hash, header, config) ? undefined : falseDerivedLabels(version))
  );
}

export function expiryViolation(
  { version, time, header }: ReplayedEvent,
  config: LogView,
): Violation | undefined {
  const expiresAt = header.stored ? expiresAtOf(config, header.tenantId, time) : 0;
  if (header.expiresAt === expiresAt) return undefined;
  return violation(
    'header',
    version,
    'log-invalid',
    `version ${version} has expiresAt ${header.expiresAt}, but its retention policy requires ${expiresAt}`,
  );
}

/**
 * Checks the derived labels that do not depend on a payload. For a named tenant only their number
 * is known, because the name that yields its key is stored with the payload.
 */
function hasFixedLabels(hash: Hash, { tenantId, stored, writer, derived }: Header, config: LogView): boolean {
  const rules = effectiveRules(config, tenantId);
  const range = parseWriter(writer)?.range;
  if (range === undefined && rules.length === 0) return derived.length === 0;
  const input = { rules: stored ? [] : rules, payload: undefined, given: [], range };
  const fixed = deriveLabels(input, (name) => labelDigest(hash, name, undefined));
  const fromPayload = derived.length - fixed.length;
  if (stored && rules.length > 0 ? fromPayload < 0 : fromPayload !== 0) return false;
  return (
    !isDefaultTenant(tenantId) ||
    fixed.every((label, at) => equalBytes(label.labelDigest, derived[fromPayload + at]!.labelDigest))
  );
}

export function falseDerivedLabels(version: number): Violation {
  return violation(
    'derived-labels',
    version,
    'log-invalid',
    `the derived labels of version ${version} do not follow from the label rules`,
  );
}
