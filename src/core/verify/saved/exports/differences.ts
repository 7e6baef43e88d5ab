// Groups the events of a comparison by outcome. Their payloads may not fit in memory, so they are
// read again from the files, in batches.
import { asLogged, type LoggedEvent } from '../../logged-event.ts';
import { type Outcome } from './compare-pair.ts';
import { BY_GRAVITY, type FileOutcomes } from './outcomes.ts';
import { rereadEvents } from './read-export.ts';

/** Maximum number of events in a batch. */
const BATCH_EVENTS_MAX = 1_000;
/** A batch ends once its payloads have this size. */
const BATCH_BYTES_MAX = 8 * 1024 * 1024;

export type DifferenceKind = Exclude<Outcome, 'unchanged' | 'counterpart'>;

export interface DifferingEvent {
  readonly event: LoggedEvent;
  /** The index of the file that has the event. */
  readonly file: number;
  /** The index of the first file that has the same entry, which may be `file` itself. */
  readonly firstFile: number;
  /** The index of the file that differs. */
  readonly other: number;
  /** The erasure that the other file proves. */
  readonly erasure: LoggedEvent['erasure'];
  /** The expiry date in the other file, if that has the event. Infinity stands for none. */
  readonly otherExpiry: number | undefined;
}

export interface Difference {
  readonly kind: DifferenceKind;
  readonly count: number;
  /** The first batch of events. Empty if they would only distract from another difference. */
  readonly events: readonly DifferingEvent[];
  /** The versions of all events, for each file. Empty if no event is shown. */
  readonly versions: readonly (readonly number[])[];
  /**
   * Yields all events from this position on, in batches. They come by file, and then in the file's
   * order. Throws if a file has changed.
   */
  readonly readFrom: (start: number) => AsyncGenerator<readonly DifferingEvent[], void>;
}

export function countOutcome(outcomes: readonly FileOutcomes[], outcome: Outcome): number {
  const gravity = BY_GRAVITY.indexOf(outcome);
  let count = 0;
  for (const { gravities } of outcomes) for (const one of gravities) if (one === gravity) count++;
  return count;
}

/** The differences that occur, gravest first. Reads the first batch of those that are shown. */
export async function listDifferences(
  outcomes: readonly FileOutcomes[],
  isShown: (kind: DifferenceKind) => boolean,
): Promise<readonly Difference[]> {
  const differences: Difference[] = [];
  for (const kind of BY_GRAVITY.toReversed()) {
    const count = countOutcome(outcomes, kind);
    if (kind === 'unchanged' || kind === 'counterpart' || count === 0) continue;
    const readFrom = (start: number) => readBatches(outcomes, kind, start);
    const events = isShown(kind) ? await firstBatch(readFrom(0)) : [];
    const versions = isShown(kind) ? outcomes.map((one) => versionsOf(one, kind)) : [];
    differences.push({ kind, count, events, versions, readFrom });
  }
  return differences;
}

/** Stops the reading after one batch. */
export async function firstBatch<Item>(batches: AsyncIterable<readonly Item[]>): Promise<readonly Item[]> {
  for await (const batch of batches) return batch;
  return [];
}

/** The rows with this outcome, by ascending version. */
const rowsOf = ({ file, gravities }: FileOutcomes, kind: DifferenceKind): Uint32Array =>
  file.events.rows().filter((row) => BY_GRAVITY[gravities[row]!] === kind);

const versionsOf = (outcomes: FileOutcomes, kind: DifferenceKind): number[] =>
  Array.from(rowsOf(outcomes, kind), (row) => outcomes.file.events.versions[row]!);

async function* readBatches(
  outcomes: readonly FileOutcomes[],
  kind: DifferenceKind,
  start: number,
): AsyncGenerator<readonly DifferingEvent[], void> {
  const batch: DifferingEvent[] = [];
  let bytes = 0;
  let toSkip = start;
  for (const [at, { file, others, partners, firstFiles }] of outcomes.entries()) {
    const rows = rowsOf(outcomes[at]!, kind).sort();
    const isTrusted = file.checks.some(({ name, status }) => name === 'signature' && status === 'verified');
    for await (const [row, event] of rereadEvents(file, rows.subarray(toSkip))) {
      const other = others[row]!;
      const { erasures, expiries } = outcomes[other]!.file.events;
      batch.push({
        event: asLogged(event, isTrusted),
        file: at,
        firstFile: firstFiles[row]!,
        other,
        erasure: erasures[partners[row]!],
        otherExpiry: expiries[partners[row]!],
      });
      bytes += event.payload?.length ?? 0;
      if (batch.length < BATCH_EVENTS_MAX && bytes < BATCH_BYTES_MAX) continue;
      yield batch.splice(0);
      bytes = 0;
    }
    toSkip = Math.max(0, toSkip - rows.length);
  }
  if (batch.length > 0) yield batch;
}
