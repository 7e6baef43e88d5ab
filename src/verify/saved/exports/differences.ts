// Groups the events of a comparison by outcome, and reads the first ones of each group again.
import { asLogged, type LoggedEvent } from '../../logged-event.ts';
import { type Outcome } from './compare-pair.ts';
import { BY_GRAVITY, type FileOutcomes } from './outcomes.ts';
import { rereadEvents } from './read-export.ts';

/** Maximum number of events that are shown for one outcome. */
const SHOWN_MAX = 1_000;
/** No further event is shown for an outcome once its payloads have this size. */
const SHOWN_BYTES_MAX = 8 * 1024 * 1024;

export type DifferenceKind = Exclude<Outcome, 'unchanged' | 'counterpart'>;

export interface DifferingEvent {
  readonly event: LoggedEvent;
  /** The index of the file that has the event. */
  readonly file: number;
  /** The index of the file that differs. */
  readonly other: number;
  /** The erasure that the other file proves. */
  readonly erasure: LoggedEvent['erasure'];
}

export interface Difference {
  readonly kind: DifferenceKind;
  readonly count: number;
  /** Some or all of the events, by file and version. */
  readonly events: readonly DifferingEvent[];
  /** The versions of all events, for each file. Empty if no event is shown. */
  readonly versions: readonly (readonly number[])[];
}

export function countOutcome(outcomes: readonly FileOutcomes[], outcome: Outcome): number {
  const gravity = BY_GRAVITY.indexOf(outcome);
  let count = 0;
  for (const { gravities } of outcomes) for (const one of gravities) if (one === gravity) count++;
  return count;
}

/** The differences that occur, gravest first. Those that are not shown are only counted. */
export async function listDifferences(
  outcomes: readonly FileOutcomes[],
  isShown: (kind: DifferenceKind) => boolean,
): Promise<readonly Difference[]> {
  const groups = BY_GRAVITY.toReversed()
    .filter((kind) => kind !== 'unchanged' && kind !== 'counterpart')
    .map((kind): Group => ({ kind, count: countOutcome(outcomes, kind), events: [], versions: [], bytes: 0 }))
    .filter(({ count }) => count > 0);
  const shown = groups.filter(({ kind }) => isShown(kind));
  for (const at of outcomes.keys()) await collect(outcomes, at, shown);
  return groups.map(({ kind, count, events, versions }) => ({
    kind,
    count,
    events: events.toSorted((a, b) => a.file - b.file || a.event.version - b.event.version),
    versions,
  }));
}

interface Group extends Difference {
  readonly events: DifferingEvent[];
  readonly versions: number[][];
  /** The size of the payloads in `events`. */
  bytes: number;
}

/** Adds the events of one file to their groups. */
async function collect(
  outcomes: readonly FileOutcomes[],
  at: number,
  groups: readonly Group[],
): Promise<void> {
  const { file, gravities, others, partners } = outcomes[at]!;
  const wanted = new Map<number, Group>();
  for (const group of groups) {
    const rows = file.events.rows().filter((row) => BY_GRAVITY[gravities[row]!] === group.kind);
    group.versions.push(Array.from(rows, (row) => file.events.versions[row]!));
    for (const row of rows.subarray(0, SHOWN_MAX - group.events.length)) wanted.set(row, group);
  }
  if (wanted.size === 0) return;
  const isTrusted = file.checks.some(({ name, status }) => name === 'signature' && status === 'verified');
  await rereadEvents(file, wanted.keys(), (row, event) => {
    const group = wanted.get(row)!;
    if (group.bytes >= SHOWN_BYTES_MAX) return;
    group.bytes += event.payload?.length ?? 0;
    const other = others[row]!;
    const erasure = outcomes[other]!.file.events.erasures[partners[row]!];
    group.events.push({ event: asLogged(event, isTrusted), file: at, other, erasure });
  });
}
