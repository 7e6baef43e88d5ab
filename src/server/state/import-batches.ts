// Imports batches from a peer or an archive. Headers are copied, because labels cannot be derived
// again once a payload is gone. The batches must reproduce their links and both roots.
import { QedError } from '../../core/base/errors.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { decodeHeader, fitsKind } from '../../core/protocol/header.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { type Write } from '../storage/store.ts';
import { type Appended } from '../../core/trees/history/append.ts';
import { ENTRY_KIND_AT, type Entry } from '../../core/trees/history/entry.ts';
import { type Plan } from './balloon.ts';
import { lastEntryOf, type EncodedBatch } from './batch.ts';
import { loadScope, namedVersions, scopeOf } from './erasure-scope.ts';
import { tenantIdIn } from './retention.ts';
import { type ErasureScope } from './request.ts';
import { planSystemEvent, type ValidSystemEvent } from './system-rows.ts';
import { addRun, planTables, type WriterRun } from './table.ts';
import { type EntryReader } from '../storage/segments/entries.ts';
import { type LogStorage } from './open-storage.ts';

interface ImportTarget extends LogStorage {
  readonly write: (writes: readonly Write[]) => void;
}

export interface ImportInput {
  readonly batches: readonly EncodedBatch[];
  /** Untrusted, by version. */
  readonly systemPayloads: ReadonlyMap<number, Uint8Array>;
  readonly earlier: EarlierScopes;
  /** The resulting history tree, if it is already computed. */
  readonly appended: Appended | undefined;
}

/** The scopes of the imported erasures, by version, among the `size` events before the import. */
interface EarlierScopes {
  readonly size: number;
  readonly scopes: ReadonlyMap<number, ErasureScope>;
}

interface ParsedBatch {
  readonly versionFirst: number;
  readonly time: number;
  readonly runs: readonly WriterRun[];
  readonly required: readonly number[];
  readonly systemEvent: ValidSystemEvent | undefined;
}

/** Reads everything that `importInto` needs from events that may be evicted. */
export async function loadEarlierScopes(
  entries: EntryReader,
  { batches, systemPayloads }: Pick<ImportInput, 'batches' | 'systemPayloads'>,
): Promise<EarlierScopes> {
  const { size } = entries;
  const scopes = new Map<number, ErasureScope>();
  let version = size;
  for (const batch of batches) {
    const [header] = batch.headers;
    const named = namedVersions(batch.entries[ENTRY_KIND_AT], systemPayloads.get(version));
    const earlier = named.filter((one) => one < size);
    if (header && earlier.length > 0)
      scopes.set(version, await loadScope(entries, earlier, tenantIdIn(header)));
    version += batch.headers.length;
  }
  return { size, scopes };
}

/** Batches before the first invalid one are imported. */
export function importInto(target: ImportTarget, input: ImportInput): void {
  if (input.batches.length === 0) return;
  let parsed: readonly ParsedBatch[];
  let plan: Plan;
  try {
    parsed = parseAll(target, input);
    plan = target.balloon.planEncoded(input.batches, input.appended);
  } catch (error) {
    if (input.batches.length === 1) throw error;
    for (const batch of input.batches)
      importInto(target, { ...input, batches: [batch], appended: undefined });
    return;
  }
  target.atomically(() => commit(target, plan, parsed, input.earlier));
}

function parseAll(
  { balloon, entries, view: viewOf }: ImportTarget,
  input: ImportInput,
): readonly ParsedBatch[] {
  const { hash } = balloon.view;
  const parsed: ParsedBatch[] = [];
  let view = viewOf();
  let next = balloon.size;

  function timeOf(version: number): number {
    if (version < input.earlier.size) return input.earlier.scopes.get(next)!.referencedTime;
    return parsed.findLast(({ versionFirst }) => versionFirst <= version)?.time ?? entries.time(version);
  }

  function systemEventOf({ kind, time, eventDigest }: Entry, header: Uint8Array): ValidSystemEvent {
    const payload = input.systemPayloads.get(next);
    if (!payload || !equalBytes(hash.digest(payload), eventDigest))
      throw invalid(next, 'the payload of the system event is missing');
    const { tenantId } = decodeHeader(header)!;
    const planned = planSystemEvent(hash, { kind, version: next, time, tenantId, payload }, view, timeOf);
    if (typeof planned === 'string') throw invalid(next, planned);
    return planned;
  }

  for (const batch of input.batches) {
    const entry = lastEntryOf(batch);
    const { runs, required } = parseHeaders(batch.headers, entry.kind, next);
    const systemEvent = entry.kind === KIND.client ? undefined : systemEventOf(entry, batch.headers[0]!);
    parsed.push({ versionFirst: next, time: entry.time, runs, required, systemEvent });
    view = systemEvent?.view ?? view;
    next += batch.headers.length;
  }
  return parsed;
}

function parseHeaders(headers: readonly Uint8Array[], kind: number, versionFirst: number) {
  const runs: WriterRun[] = [];
  const required: number[] = [];
  for (const [i, bytes] of headers.entries()) {
    const header = decodeHeader(bytes);
    if (!header || !fitsKind(header, kind)) throw invalid(versionFirst + i, 'the header is malformed');
    if (kind !== KIND.client) continue;
    addRun(runs, header.writer, versionFirst + i, 1);
    // Even if it has expired: a later batch may place a hold. See missing-payloads.ts.
    if (header.stored) required.push(versionFirst + i);
  }
  return { runs, required };
}

function commit(
  target: ImportTarget,
  plan: Plan,
  batches: readonly ParsedBatch[],
  earlier: EarlierScopes,
): void {
  const { balloon, entries, tables, payloads, write } = target;
  write(plan.writes);
  entries.append(plan.entries, plan.headers);
  balloon.commit(plan);
  for (const batch of batches) {
    const update = planTables(tables, batch);
    if (update.writes.length > 0) write(update.writes);
    update.commit();
    if (!batch.systemEvent) continue;
    write(batch.systemEvent.writes);
    const { kind, payload, tenantId, version } = batch.systemEvent;
    const imported = namedVersions(kind, payload).filter((one) => one >= earlier.size);
    const scopes = [earlier.scopes.get(version), scopeOf(entries, imported, tenantId)];
    payloads.erase(
      scopes.flatMap((scope) => scope?.covered ?? []),
      version,
    );
    target.setView(batch.systemEvent.view);
  }
  const isMissing = (version: number): boolean =>
    !payloads.has(version) && payloads.erasedBy(version) === undefined;
  payloads.markMissing(batches.flatMap(({ required }) => required.filter(isMissing)));
}

function invalid(version: number, reason: string): QedError {
  return new QedError('proof-malformed', `cannot import version ${version}: ${reason}`);
}
