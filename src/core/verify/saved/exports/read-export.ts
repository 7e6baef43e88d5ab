// Verifies each export of a comparison by itself, and keeps the digests of its events.
import { assert, ifValid, QedError, usage } from '../../../base/errors.ts';
import { checkFromError, type CheckResult } from '../../../base/verdict.ts';
import { formatVkey, parseVkey } from '../../../crypto/vkey.ts';
import { type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { type Head } from '../../head.ts';
import { type InclusiveRange } from '../../queries/range.ts';
import { trustKey, type TrustRoot } from '../../trust.ts';
import { concludeFile, openFile, type FileContext, type OpenedFile } from '../file.ts';
import { declaredVkey, splitLines, startsProof, type ProofFile } from '../format.ts';
import { type SavedEvents } from '../kind.ts';
import { readHeader, type SavedContent } from '../replay.ts';
import { isUnrevoked, selectTrust } from '../select-trust.ts';
import { EventDigests } from './event-digests.ts';
import { notAnExport, selectionOf, selectionTest, type Selection } from './selection.ts';

/** Maximum number of events in all files, whose digests take about 2 GB. */
const EVENTS_MAX = 20_000_000;

export interface ExportSource {
  readonly name: string;
  /** Reads the file from its start. Called again whenever its events are listed. */
  readonly read: () => ProofFile;
}

export interface ExportContext extends Pick<FileContext, 'expected' | 'primitives' | 'now'> {
  /** The keys that the caller trusts. Each file may be signed by any of them. */
  readonly trusts: readonly TrustRoot[];
  readonly eventsMax?: number;
}

/** What an export states, without its events. */
export type ExportContent = Extract<SavedContent, SavedEvents>;

/** A file of which only the first line has been read. */
interface Started {
  readonly source: ExportSource;
  readonly firstLine: string;
  readonly rest: AsyncIterable<string>;
  readonly context: FileContext;
  /** False if the file's key is not a given one, but only named in the file. */
  readonly isConfirmed: boolean;
  readonly selection: Selection;
}

/** An export whose proofs are valid under the key that signed it. */
export interface ReadExport extends Omit<Started, 'firstLine' | 'rest'> {
  readonly content: ExportContent;
  readonly checks: readonly CheckResult[];
  readonly head: Head;
  /** The given, unrevoked vkeys that have signed the file's tree or an extension of it. */
  readonly signers: readonly string[];
  /** The versions for which the proofs show that no event of the selection is missing. */
  readonly complete: InclusiveRange;
  readonly events: EventDigests;
  /** Whether the selection of another file has the event of this row: see `selectionTest`. */
  readonly isSelectedBy: (other: Selection, row: number) => boolean;
}

/** A file that says nothing about any log, because it is not an export or does not verify. */
export interface RejectedFile {
  readonly name: string;
  readonly check: CheckResult;
}

/** Reads all files, in order. One that is rejected does not hide what the others show. */
export async function readExports(sources: readonly ExportSource[], context: ExportContext) {
  const streams = sources.map((source) => splitLines(source.read()));
  const started: Started[] = [];
  const files: ReadExport[] = [];
  const rejected: RejectedFile[] = [];
  const reject = ({ name }: ExportSource, error: unknown): void => {
    if (!(error instanceof QedError)) throw error;
    rejected.push({ name, check: checkFromError('file', error) });
  };
  try {
    // Headers of events are not kept, so every selection must be known before the first event.
    for (const [at, source] of sources.entries())
      await start(source, streams[at]!, context).then(
        (file) => started.push(file),
        (error: unknown) => reject(source, error),
      );
    const selections = started.map(({ selection }) => selection);
    for (const file of started) {
      const eventsMax = files.reduce(
        (left, { events }) => left - events.count,
        context.eventsMax ?? EVENTS_MAX,
      );
      await finish(file, selections, context.trusts, eventsMax).then(
        (read) => files.push(read),
        (error: unknown) => reject(file.source, error),
      );
    }
  } finally {
    for (const stream of streams) await stream.return();
  }
  return { files, rejected };
}

async function start(
  source: ExportSource,
  lines: AsyncGenerator<string, void>,
  { trusts, expected, primitives, now }: ExportContext,
): Promise<Started> {
  const first = await lines.next();
  const firstLine = first.done === true ? '' : first.value;
  if (!startsProof(firstLine)) throw notAnExport();
  const selection = selectionOf(readHeader(firstLine), expected, primitives.hash);
  const given = selectTrust(trusts, firstLine, primitives);
  const trust = given ?? ifValid(() => trustKey(parseVkey(declaredVkey(firstLine) ?? '')));
  if (!trust)
    throw new QedError('vkey-unknown', 'no given public key has signed the file, and it names none');
  const context = { trust, expected, primitives, now };
  return { source, firstLine, rest: lines, context, isConfirmed: given !== undefined, selection };
}

async function finish(
  { firstLine, rest, ...file }: Started,
  selections: readonly Selection[],
  trusts: readonly TrustRoot[],
  eventsMax: number,
): Promise<ReadExport> {
  const { hash } = file.context.primitives;
  const events = new EventDigests(hash);
  const selected = new Map(
    selections.map((other) => [
      other,
      { test: selectionTest(file.selection, other, hash), rows: new RowSet() },
    ]),
  );
  function onEvents(page: readonly VerifiedEvent[]): void {
    if (events.count + page.length > eventsMax)
      throw usage('the files have too many events: compare fewer at once');
    for (const event of page) {
      for (const { test, rows } of selected.values()) if (test(event)) rows.add(events.count);
      events.add(event);
    }
  }
  const reader = openFile({ ...file.context, onEvents });
  reader.push(firstLine);
  for await (const line of rest) reader.push(line);
  const opened = reader.end();
  const { content, history } = opened;
  assert(history !== undefined && 'eventCount' in content, 'an export has a history and events');
  const { head } = history;
  return {
    ...file,
    content: { ...content, events: undefined },
    checks: checksOf(opened, file.context).map((check) =>
      check.name === 'signature' && !file.isConfirmed ? unconfirmed(head) : check,
    ),
    head,
    signers: history.heads
      .filter((signed) => signed.size >= head.size && isUnrevoked(trusts, signed))
      .map(({ key }) => formatVkey(key)),
    complete: 'from' in content ? { from: content.from, to: content.to } : { from: 0, to: -1 },
    events,
    isSelectedBy: (other, row) => selected.get(other)!.rows.has(row),
  };
}

/**
 * The checks of a file whose proofs are valid. A trust file can disown its checkpoint, but the
 * operator writes trust files, so that must neither fail the file nor hide its events.
 */
function checksOf(opened: OpenedFile, context: FileContext): readonly CheckResult[] {
  try {
    return concludeFile(opened, context).verdict.checks;
  } catch (error) {
    const checks = [
      { ...checkFromError('signature', error), status: 'incomplete' as const },
      ...opened.checks,
    ];
    return concludeFile({ ...opened, history: undefined, checks }, context).verdict.checks;
  }
}

function unconfirmed({ key }: Head): CheckResult {
  const message = `its public key is unconfirmed, because only the file names it: ${formatVkey(key)}`;
  return { name: 'signature', status: 'incomplete', code: 'vkey-unknown', message };
}

/** Reads a file again, as far as needed to yield the events of these rows, in the file's order. */
export async function* rereadEvents(
  { source, context, head, events }: ReadExport,
  ascendingRows: Uint32Array,
): AsyncGenerator<readonly [row: number, event: VerifiedEvent], void> {
  if (ascendingRows.length === 0) return;
  let next = 0;
  const found: [number, VerifiedEvent][] = [];
  function onEvents(page: readonly VerifiedEvent[]): void {
    for (const event of page)
      if (event.version === events.versions[ascendingRows[next]!])
        found.push([ascendingRows[next++]!, event]);
  }
  const reader = openFile({ ...context, onEvents });
  let isSameTree: boolean | undefined;
  for await (const line of splitLines(source.read())) {
    // In the same tree, the proofs admit only the same entries.
    isSameTree ??= startsProof(line) && readHeader(line).head.checkpoint === head.note;
    if (!isSameTree) break;
    reader.push(line);
    yield* found.splice(0);
    if (next === ascendingRows.length) return;
  }
  throw usage(`${source.name} has changed while it was read`, { hint: 'Compare the files again.' });
}

/** A set of rows, with one bit for each. */
class RowSet {
  readonly #words: number[] = [];

  add(row: number): void {
    while (this.#words.length <= row >>> 5) this.#words.push(0);
    this.#words[row >>> 5]! |= 1 << (row & 31);
  }

  has(row: number): boolean {
    return ((this.#words[row >>> 5] ?? 0) & (1 << (row & 31))) !== 0;
  }
}
