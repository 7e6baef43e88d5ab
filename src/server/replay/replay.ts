// The replay pipeline of catch-up, restore, `qed audit` and the auditor agent. Callers choose only
// the source, the replica and their reaction to a violation.
//
// Each segment is authenticated against a signed head, checked against the rules and applied,
// while the next one is fetched. The replica never receives an unsigned entry.
//
// A violation ends the replay, with the replica just before the invalid batch. A source that fails
// or serves corrupt files throws.
import { encodeHex } from '../../core/crypto/encoding.ts';
import { appendEntries, type Appended } from '../../core/trees/history/append.ts';
import { type ValidSystemEvent } from '../state/system-rows.ts';
import { checkConsistency } from '../../core/trees/history/verify.ts';
import { buildEvidence, proofsAfter, type EvidenceContext } from './evidence.ts';
import { type HeaderItem, type PayloadItem, type LogSource, type SignedHead } from './log-source.ts';
import {
  createPayloadCheck,
  type AccountingOptions,
  type OnPage,
  type PayloadCheck,
} from './payload-rules.ts';
import { earlierEntry, type Mismatch, type Replica } from './replica.ts';
import { checkBatches, timeOf, violation, type Violation } from './public-rules.ts';
import { endOf, entriesOf, fetchSegment, type Segment } from './segments.ts';
import { settled } from './tile-reader.ts';
import { readEvents, readWellFormed, type ReplayedEvent } from './events.ts';
import { checkHeaders, configLookup } from './header-rules.ts';
import { type NewPayload } from '../storage/segments/types.ts';
import { EMPTY_VIEW } from '../../core/protocol/system-events/index.ts';
import { type AuditReplica } from './audit-replica.ts';
import { type Link } from '../../core/protocol/header.ts';

export interface ReplayOptions extends AccountingOptions {
  /** How many entries are fetched at once. Must exceed BATCH_EVENTS_MAX + 1. */
  readonly segmentEntries: number;
  /** Requests evidence. The source needs a `tree`. */
  readonly evidence?: Pick<EvidenceContext, 'log' | 'earlierNote'>;
  /** Called after a segment's payloads are checked, before the replica grows. */
  readonly beforeApply?: (() => Promise<void>) | undefined;
  readonly signal?: AbortSignal;
}

/** A segment was applied. */
export interface Progress {
  readonly kind: 'progress';
  readonly size: number;
  /** The entries that led to `size`, concatenated. */
  readonly entries: Uint8Array;
}

export type ReplayEvent = (Progress | Violation) & { readonly head: SignedHead };

/** Replays the entries that `into` lacks. */
export async function* replay(
  source: LogSource,
  into: Replica,
  options: ReplayOptions,
): AsyncGenerator<ReplayEvent, undefined> {
  const fetchFrom = (from: number, carried?: Uint8Array) =>
    from < source.head.size
      ? settled(fetchSegment(source, options.segmentEntries, from, carried))
      : undefined;
  const checkPayloads = createPayloadCheck({ ...options, source, hash: into.view.hash });
  let next = fetchFrom(into.view.history.size);
  try {
    while (next) {
      const segment = await next;
      const { from, to, head } = segment;
      const appended = authenticate(segment, into);
      if (!appended) {
        const message = `entries ${from} to ${to - 1} do not match the signed root`;
        yield { ...violation('history-root', from, 'history-mismatch', message), head };
        return;
      }
      next = fetchFrom(to, segment.rest);
      const event = await replaySegment({ ...options, source, into, segment, appended, checkPayloads });
      yield { ...event, head };
      if (event.kind === 'violation') return;
    }
  } finally {
    await next?.catch(() => undefined);
  }
}

/** Checks the files of replayed entries again. The source must verify its entries. */
export async function* recheck(
  source: LogSource,
  replica: AuditReplica,
  first: number,
  options: ReplayOptions,
): AsyncGenerator<Progress | Violation, undefined> {
  if (first >= replica.size) return;
  const { hash } = replica.view;
  const checkPayloads = createPayloadCheck({ ...options, source, hash });
  const configAt = configLookup(EMPTY_VIEW, await replica.configChanges());
  for (let from = first; from < replica.size;) {
    const size = Math.min(replica.size, from - (from % GROUP_EVENTS) + GROUP_EVENTS);
    const entries = await source.entries(from, size);
    const events = source.headers ? await readEvents(source.headers, hash, from, entries) : [];
    const invalid = await checkPayloads(events, { tenantSecret: replica.config.tenantSecret, configAt });
    yield invalid ?? { kind: 'progress', size, entries };
    from = size;
  }
}

/** The history tree after the segment, if it is a prefix of the signed one. */
function authenticate({ to, entries, head, proof }: Segment, { view }: Replica): Appended | undefined {
  const appended = appendEntries(view.hash, view.history, entries);
  return checkConsistency(view.hash, to, appended.history.root, head.size, head.root, proof)
    ? appended
    : undefined;
}

interface SegmentContext extends ReplayOptions {
  readonly source: LogSource;
  readonly into: Replica;
  readonly segment: Segment;
  readonly appended: Appended;
  readonly checkPayloads: PayloadCheck;
}

/** Each stage covers only the versions before the violation of the previous one. */
async function replaySegment(context: SegmentContext): Promise<Progress | Violation> {
  const { source, into, segment, appended, signal } = context;
  let invalid = checkBatches(segment.batches, into.last);
  const checked = await checkEvents(context, invalid?.version ?? segment.to);
  invalid = checked.invalid ?? invalid;

  const itemsOf = (from: number, to: number) => checked.items.slice(from - segment.from, to - segment.from);
  const end = invalid?.version ?? segment.to;
  const batches = segment.batches
    .filter((batch) => endOf(batch) <= end)
    .map((batch) => ({
      ...batch,
      headers: itemsOf(batch.versionFirst, endOf(batch)).map(({ header }) => header),
    }));
  const { systemEvents } = checked;
  await context.beforeApply?.();
  signal?.throwIfAborted();
  const mismatch = await into.apply(
    { batches, systemEvents, appended: invalid ? undefined : appended },
    signal,
  );
  signal?.throwIfAborted();
  if (mismatch) invalid = mismatchViolation(mismatch);
  if (!invalid) return { kind: 'progress', size: segment.to, entries: segment.entries };
  if (!context.evidence) return invalid;
  // The source cannot withhold proofs that are computed locally.
  const proofs =
    source.tree && segment.to < segment.head.size ? source.tree : proofsAfter(into.view, appended);
  const events = await readEvents(
    { items: (from, to) => Promise.resolve(itemsOf(from, to)) },
    into.view.hash,
    segment.from,
    entriesOf(segment, segment.from, checked.items.length),
  );
  const parts = { ...context.evidence, source, replica: into, segment, events, proofs };
  return { ...invalid, evidence: await buildEvidence(parts, invalid, mismatch) };
}

/** Decoded headers are large. In small groups they are collected before the GC must copy them. */
const GROUP_EVENTS = 1024;

/** Checks headers, system events and payloads before version `to`, and stores the payloads. */
async function checkEvents(context: SegmentContext, to: number) {
  const { source, into, segment, checkPayloads, now = Date.now } = context;
  const { hash } = into.view;
  const timeAt = async (version: number) =>
    timeOf({ entries: await earlierEntry(source, into, segment, version) })!;
  const { addPayloads } = into;
  const store: OnPage | undefined = addPayloads && ((page, items) => addPayloads(payloadRows(page, items)));
  const items: HeaderItem[] = [];
  const systemEvents: ValidSystemEvent[] = [];
  let invalid: Violation | undefined;
  for (let from = segment.from; source.headers && from < to && !invalid;) {
    const end = Math.min(to, from - (from % GROUP_EVENTS) + GROUP_EVENTS);
    const read = await readWellFormed(source.headers, hash, from, entriesOf(segment, from, end - from));
    const config = systemEvents.at(-1)?.view ?? into.config;
    const checked = await checkHeaders(read.events, config, { hash, timeAt, now: now() });
    invalid = checked.invalid ?? read.invalid;
    const events = read.events.slice(0, (invalid?.version ?? end) - from);
    const configAt = configLookup(config, checked.systemEvents);
    const { tenantSecret } = configAt(end);
    invalid = (await checkPayloads(events, { tenantSecret, configAt }, store)) ?? invalid;
    for (const { headerBytes, payload } of events) items.push({ header: headerBytes, payload });
    systemEvents.push(...checked.systemEvents);
    from = end;
  }
  return { items, systemEvents, invalid };
}

export function payloadRows(events: readonly ReplayedEvent[], items: readonly PayloadItem[]): NewPayload[] {
  return events.flatMap(({ version, time, header: { expiresAt } }, at) => {
    const item = items[at];
    return item && 'payload' in item ? { ...item, version, time, expiresAt } : [];
  });
}

function mismatchViolation(mismatch: Mismatch): Violation {
  if (mismatch.rule === 'link') {
    const { version, found, expected } = mismatch;
    const describe = ({ position, previous }: Link) =>
      position === 0 ? 'position 0' : `position ${position} after version ${previous}`;
    return violation(
      'link',
      version,
      'chain-broken',
      `a link of version ${version} has ${describe(found)} instead of ${describe(expected)}`,
    );
  }
  const { rule, batch, recomputed } = mismatch;
  const tree = rule === 'hyper-digest' ? 'hyper' : 'index';
  const message = `the batch from version ${batch.versionFirst} has ${tree} digest ${encodeHex(recomputed)}, which does not match its entries`;
  return violation(rule, batch.versionFirst, `${tree}-mismatch`, message);
}
