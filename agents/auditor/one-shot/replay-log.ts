// Runs the replay of a one-shot audit and reports its outcome as checks.
import { verifyTiles } from '../../../src/replay/verify-tiles.ts';
import { type Tree } from '../../../src/replay/tile-reader.ts';
import { concatAll, equalBytes } from '../../../src/crypto/encoding.ts';
import { type Hash } from '../../../src/crypto/hash.ts';
import { type Verifier } from '../../../src/crypto/vkey.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../src/trees/history/entry.ts';
import { TILE_WIDTH } from '../../../src/trees/history/position.ts';
import { AUDIT_ENTRIES, type AuditReplica } from '../../../src/replay/audit-replica.ts';
import { type CheckName, errorCheck, type Check } from './check-result.ts';
import { type Target } from './target.ts';
import { type GrowingTimeline } from './histogram.ts';
import { count } from './format.ts';
import { type LogSource } from '../../../src/replay/log-source.ts';
import { replay } from '../../../src/replay/replay.ts';
import { implicatesLog, type Rule, timeOf, type Violation } from '../../../src/replay/public-rules.ts';
import { readEntries, tileSource } from '../../../src/replay/tile-source.ts';
import { openNewestTree } from '../../../src/archive/newest-tree.ts';
import { type Files } from '../../../src/storage/archive-files.ts';
import { EMPTY_VIEW } from '../../../src/protocol/system-events/index.ts';
import {
  createPayloadCheck,
  emptyCounts,
  payloadsCheck,
  type PayloadCounts,
} from '../../../src/replay/payload-rules.ts';
import { type ReplayBatch } from '../../../src/replay/segments.ts';
import { readEvents } from '../../../src/replay/events.ts';
import { configLookup } from '../../../src/replay/header-rules.ts';
import { KIND } from '../../../src/protocol/entry-kinds.ts';
import { recountHeld } from '../../../src/archive/holds.ts';
import { checkErased, eventsIn } from '../../../src/archive/private-source.ts';

export interface ReplayResult {
  readonly checks: readonly Check[];
  /** Set if the derived labels of an event do not follow from its payload. */
  readonly falseLabels?: string | undefined;
  readonly payloads?: PayloadCounts | undefined;
  readonly distinct?: number | undefined;
  readonly firstTime?: number | undefined;
  readonly lastTime?: number | undefined;
}

export interface ReplayLogOptions {
  readonly files: Files;
  readonly isArchive?: boolean | undefined;
  readonly privateSource: Pick<LogSource, 'headers' | 'payloads'>;
  readonly now: () => number;
  /** An earlier audit verified the entries before this version, and they are not read again. */
  readonly first: number;
  readonly log: Verifier;
  readonly hash: Hash;
  readonly onProgress: (events: number, of: number) => void;
  readonly tree: Tree;
  readonly target: Target;
  readonly replica: AuditReplica;
  readonly timeline: GrowingTimeline;
  readonly firstTime: number | undefined;
  /** Moves the audit to a checkpoint that extends all these trees. Undefined if there is none. */
  readonly extend: (trees: readonly Tree[]) => Promise<Pick<ReplayLogOptions, 'tree' | 'target'> | undefined>;
}

/** Bounds the audit of a log that keeps erasing payloads. */
const EXTENSIONS_MAX = 5;

export async function replayLog(initial: ReplayLogOptions): Promise<ReplayResult> {
  let options = initial;
  const { log, first, replica, timeline, onProgress, now } = options;
  if (!(await continues(replica, options.tree))) return { checks: [prefixMismatch(replica.size)] };
  let { firstTime } = options;
  const counts = emptyCounts();
  // A later erasure counts only once it is audited: it could break a rule, or be on a private fork.
  const unaudited: Tree[] = [];
  async function newestTree(version?: number): Promise<Tree> {
    const newest = await openNewestTree(options, options.tree, version);
    if (newest !== options.tree) unaudited.push(newest);
    return newest;
  }
  let source = sourceOf(options, newestTree);
  const payloads = source.payloads && counts;
  const charted = timeline.shown().counts.reduce((sum, events) => sum + events, 0);
  const erasures: number[] = [];
  function record({ versionFirst, entries }: Run): void {
    const time = timeOf({ entries })!;
    if (entries[ENTRY_KIND_AT] === KIND.erasure) erasures.push(versionFirst);
    if (versionFirst === 0) firstTime = time;
    if (versionFirst >= charted) timeline.add(time, entries.length / ENTRY_BYTES);
  }

  function failed(violation: Violation): ReplayResult {
    const falseLabels = violation.rule === 'derived-labels' ? violation.error.message : undefined;
    return { checks: [violationCheck(violation)], falseLabels, payloads, firstTime };
  }

  const invalid = await rereadFiles(options, source, counts, record);
  if (invalid) return failed(invalid);
  const settings = { counts, now, rejectsExtraItems: true, segmentEntries: AUDIT_ENTRIES, evidence: { log } };
  for (let extensions = 0; ; extensions++) {
    const { hash, tree } = options;
    for await (const event of replay(source, replica, settings)) {
      if (event.kind === 'violation') return failed(event);
      for (const batch of event.batches) record(batch);
      onProgress(event.size, tree.size);
    }
    if (source.headers && source.payloads)
      await recountHeld(
        { headers: source.headers, payloads: source.payloads, hash, tree, newestTree },
        { view: replica.config, counts, from: first, time: now() },
      );
    if (unaudited.length === 0) break;
    const later = extensions < EXTENSIONS_MAX ? await options.extend(unaudited) : undefined;
    if (!later) break;
    unaudited.length = 0;
    options = { ...options, ...later };
    source = sourceOf(options, newestTree);
  }
  const checks: Check[] = [entriesCheck(first, options.tree.size)];
  checks.push({ name: 'map', status: 'verified', message: MAP_VERIFIED });
  if (source.headers) checks.push({ name: 'headers', status: 'verified', message: HEADERS_VERIFIED });
  if (unaudited.length > 0) checks.push({ name: 'payloads', status: 'incomplete', message: ERASED_LATER });
  if (payloads) checks.push((await findUnerased(options, erasures, payloads)) ?? payloadsCheck(payloads));
  return { checks, payloads, distinct: replica.distinct, firstTime, lastTime: replica.last?.time };
}

const MAP_VERIFIED = 'The map behind membership proofs matches the entries after every batch.';
const HEADERS_VERIFIED =
  'Every label chain is complete, and all expiry times and erasures follow the logged policies.';
const ERASED_LATER = 'A tombstone names an erasure after the audited checkpoint: repeat the audit.';

type Run = Pick<ReplayBatch, 'versionFirst' | 'entries'>;

function sourceOf(options: ReplayLogOptions, newestTree: (version: number) => Promise<Tree>): LogSource {
  const { tree, target, privateSource } = options;
  const source = tileSource(tree, target.note, { ...privateSource, newestTree });
  // An audit also verifies the hash tiles, which a replay does not need.
  const allTiles: Tree = { ...tree, bundles: (from, to) => verifyTiles(tree, from, to) };
  return { ...source, entries: (from, to) => readEntries(allTiles, from, to) };
}

/** Checks the files of entries that need no replay, as after an unfinished audit. */
async function rereadFiles(
  { tree, hash, first, replica, onProgress, now }: ReplayLogOptions,
  source: LogSource,
  counts: PayloadCounts,
  onEntry: (run: Run) => void,
): Promise<Violation | undefined> {
  const end = replica.size;
  const checkPayloads = createPayloadCheck({ hash, source, counts, now, rejectsExtraItems: true });
  const configAt = configLookup(EMPTY_VIEW, await replica.configChanges());
  for await (const bundle of verifyTiles(tree, Math.floor(first / TILE_WIDTH), end)) {
    const start = bundle.name.index * TILE_WIDTH;
    const from = Math.max(first, start);
    const own = bundle.entries.slice(from - start, end - start);
    onProgress(from + own.length, tree.size);
    const events = source.headers ? await readEvents(source.headers, hash, from, concatAll(own)) : [];
    const invalid = await checkPayloads(events, { tenantSecret: replica.config.tenantSecret, configAt });
    if (invalid) return invalid;
    own.forEach((entries, at) => onEntry({ versionFirst: from + at, entries }));
  }
  return undefined;
}

/**
 * An archive deletes erased payloads before its checkpoint covers the erasure. A URL may lead to a
 * node that lags, so the result is then only incomplete.
 */
async function findUnerased(
  { isArchive, hash, tree, privateSource: { headers, payloads } }: ReplayLogOptions,
  erasures: readonly number[],
  { withheld }: PayloadCounts,
): Promise<Check | undefined> {
  if (!headers || !payloads) return undefined;
  const source = { hash, tree, headers, payloads };
  try {
    for (const version of erasures)
      await checkErased(source, (await eventsIn(source, version, version + 1))[0]!, withheld);
    return undefined;
  } catch (error) {
    const check = errorCheck('payloads', error);
    return isArchive || check.status !== 'failed' ? check : { ...check, status: 'incomplete' };
  }
}

/** An interrupted audit may have replayed further than the last completed one. */
async function continues(replica: AuditReplica, tree: Tree): Promise<boolean> {
  const { size } = replica;
  if (size === 0) return true;
  return size <= tree.size && equalBytes(await tree.rootAt(size), replica.rootAt(size));
}

function prefixMismatch(size: number): Check {
  const message = `The log no longer begins with the ${count(size, 'entry')} that an unfinished audit read.`;
  return { name: 'since', status: 'failed', code: 'consistency-mismatch', message };
}

function entriesCheck(first: number, size: number): Check {
  const message = `The signed root matches ${count(size - first, 'entry')} from version ${first}.`;
  return { name: 'entries', status: 'verified', message };
}

const CHECK_OF_RULE: Readonly<Record<Rule, CheckName>> = {
  'history-root': 'entries',
  time: 'map',
  order: 'map',
  'batch-shape': 'map',
  'hyper-digest': 'map',
  header: 'headers',
  link: 'headers',
  'index-digest': 'headers',
  'system-event': 'headers',
  'derived-labels': 'headers',
  'erasure-time': 'headers',
  'unknown-kind': 'headers',
  'unlogged-erasure': 'payloads',
  withheld: 'payloads',
};

function violationCheck(violation: Violation): Check {
  const { rule, error, evidence } = violation;
  const name = CHECK_OF_RULE[rule];
  if (!implicatesLog(violation)) return errorCheck(name, error);
  const message = `The log signed an invalid batch: ${error.message}`;
  return { name, status: 'failed', code: error.code, message, evidence };
}
