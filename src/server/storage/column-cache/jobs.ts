// The work of the column threads. A job is synchronous, takes and returns plain data, and keeps
// nothing, so no erased value outlives its file in a thread.
import { concatAll, encodeHex, equalBytes, readU64 } from '../../../core/crypto/encoding.ts';
import { HEADER_EXPIRES_AT, HEADER_STORED_AT, HEADER_TENANT_AT } from '../../../core/protocol/header.ts';
import { answerFromColumns } from '../columns/answer-columns.ts';
import { answerFromRows } from '../columns/answer-rows.ts';
import { buildColumns, type BuildLimits } from '../columns/write/build.ts';
import { filterColumns } from '../columns/write/filter.ts';
import { checkColumns, DamagedColumns, sourceOf } from '../columns/format.ts';
import type { Checkpoint, ColumnsSource, Question, Row, RuleHistories } from '../columns/question.ts';
import { digestOfDateRules, mayOverlap, timeBoundsOf, type TimeBounds } from '../columns/time-bounds.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { DamageError } from '../sealed/damage.ts';
import { type VersionRange } from '../sealed/object.ts';
import { EMPTY } from '../segments/layout.ts';
import { deadlineOf } from '../segments/payload-block.ts';
import { type SegmentFiles } from '../segments/types.ts';
import { STATE, type Content, type Origin, type RowTable, type StoredColumns } from './column-file.ts';
import {
  readSealedEvents,
  unpackEvents,
  versionsIn,
  type PackedEvents,
  type SealedSource,
  type SourceEvent,
} from './event-source.ts';

/** A file ends after so many bytes of events. It bounds the time of a build, a purge and a step. */
const SOURCE_BYTES_MAX = 128 * 1024 * 1024;

export interface JobContext {
  readonly read: SegmentFiles['readSync'];
  readonly checkpoint: Checkpoint;
}

type Plan = Omit<Origin, 'sourceBytes'>;
type Columns = StoredColumns | { readonly seed: number; readonly bytes: Uint8Array };

/** The result may end before the plan does. */
const buildSealed = ({ plan, source }: { plan: Plan; source: SealedSource }, context: JobContext) =>
  buildContent(plan, readSealedEvents(nodeCodec, context.read, source, versionsIn(plan)), context.checkpoint);

const JOBS = {
  buildSealed,
  /** The same build, in a thread that does not wait for an idle core. */
  buildSealedAtOnce: buildSealed,

  /** The pieces bound the result. It must not end early, because its seed depends on its end. */
  buildPacked: ({ plan, pieces }: { plan: Plan; pieces: readonly PackedEvents[] }, { checkpoint }) =>
    buildContent(plan, unpackEvents(pieces), checkpoint, { fileBytes: Infinity }),

  /** Keeps the rows whose state is `present`. */
  filter: ({ columns, first, states }: { columns: Columns; first: number; states: Uint8Array }, { read }) =>
    filterColumns(open(columns, read), columns.seed, (version) => states[version - first] === STATE.present),

  check({ columns }: { columns: Columns }, { read }) {
    checkColumns(open(columns, read));
    return true;
  },

  bounds: (job: { columns: Columns; histories: RuleHistories }, context) =>
    timeBoundsOf(open(job.columns, context.read), job.histories, context.checkpoint),

  answerColumns: (job: { question: Question; columns: Columns; masked: readonly number[] }, context) =>
    answerFromColumns(job.question, open(job.columns, context.read), job.masked, context.checkpoint),

  answerSealed(job: { question: Question; source: SealedSource; versions: readonly number[] }, context) {
    const events = readSealedEvents(
      nodeCodec,
      context.read,
      job.source,
      job.versions,
      job.question.scope.chain,
    );
    return answerFromRows(job.question, rowsOf(events), context.checkpoint);
  },

  answerPacked: ({ question, piece }: { question: Question; piece: PackedEvents }, { checkpoint }) =>
    answerFromRows(question, rowsOf(unpackEvents([piece])), checkpoint),
} satisfies Record<string, (input: never, context: JobContext) => unknown>;

export type JobName = keyof typeof JOBS;
export type JobInput<Name extends JobName> = Parameters<(typeof JOBS)[Name]>[0];
/** Undefined if a file that the job reads is damaged, or was deleted meanwhile. */
export type JobOutput<Name extends JobName> = ReturnType<(typeof JOBS)[Name]> | undefined;

/** Runs jobs on the files of one log. It is passed in, because they do not load in a browser. */
export interface ColumnJobs {
  /** How many answers, and how many builds of sealed segments, can make progress at once. */
  readonly searchers: number;
  readonly builders: number;
  /** About how many events without columns a search scans in a second. */
  readonly scanRate: number;
  /** Rejects with the signal's reason soon after it aborts. */
  readonly run: <Name extends JobName>(
    name: Name,
    input: JobInput<Name>,
    signal?: AbortSignal,
  ) => Promise<JobOutput<Name>>;
  /** False if no event within these bounds is in the question's range of time. */
  readonly mayOverlap: (bounds: TimeBounds, question: Pick<Question, 'range' | 'histories'>) => boolean;
  /** The `dateRules` of the bounds that hold under these rules. */
  readonly digestOfDateRules: (histories: RuleHistories) => string;
  /** The bounds in the absence of date rules, which are too cheap for a job. */
  readonly detectedBoundsOf: (content: Content) => TimeBounds | undefined;
}

export function runJob<Name extends JobName>(
  name: Name,
  input: JobInput<Name>,
  context: JobContext,
): JobOutput<Name> {
  try {
    context.checkpoint();
    return JOBS[name](input as never, context) as JobOutput<Name>;
  } catch (error) {
    if (error instanceof DamagedColumns || error instanceof DamageError) return undefined;
    throw error;
  }
}

/** Runs them in the calling thread, which is deterministic. */
export function inlineJobs(files: SegmentFiles): ColumnJobs {
  return {
    searchers: 1,
    builders: 1,
    scanRate: 16_000,
    mayOverlap,
    digestOfDateRules,
    detectedBoundsOf: ({ origin, columns }) =>
      columns.length === 0 ? undefined : timeBoundsOf(sourceOf(origin.seed, columns), new Map()),
    async run(name, input, signal) {
      await files.pause();
      return runJob(name, input, {
        read: (...range) => files.readSync(...range),
        checkpoint: () => signal?.throwIfAborted(),
      });
    },
  };
}

function open(columns: Columns, read: JobContext['read']): ColumnsSource {
  if ('bytes' in columns) return sourceOf(columns.seed, columns.bytes);
  const { name, offset, length, seed } = columns;
  return {
    seed,
    read: (at, count) => read(name, offset + at, Math.max(0, Math.min(count, length - at))) ?? EMPTY,
  };
}

function* rowsOf(events: Iterable<SourceEvent>): Generator<Row> {
  for (const { version, time, header, stored } of events)
    if (stored) yield { version, time, header, payload: stored.payload, labels: stored.labels };
}

/** Ends after the last event that fits in a file. */
export function buildContent(
  plan: Plan,
  events: Iterable<SourceEvent>,
  checkpoint: Checkpoint,
  limits?: Partial<BuildLimits>,
): Content {
  const rows = new TableBuilder(plan);
  let end = plan.end;
  let sourceBytes = 0;
  function* taken(): Generator<SourceEvent> {
    for (const event of events) {
      if (sourceBytes >= SOURCE_BYTES_MAX) return;
      if (!event.stored) checkpoint();
      sourceBytes += event.header.length + (event.stored?.payload.length ?? 0);
      rows.add(event);
      end = event.version + 1;
      yield event;
    }
    end = plan.end;
  }
  const columns = buildColumns(plan.seed, rowsOf(taken()), checkpoint, limits);
  const table = rows.finish(end);
  const origin = { ...plan, end, sourceBytes };
  return { origin, table, columns: table.states.includes(STATE.present) ? columns : EMPTY };
}

class TableBuilder {
  readonly #first: number;
  readonly #states: Uint8Array;
  readonly #tenants: Uint16Array;
  readonly #periods: Float64Array;
  readonly #expiries: Float64Array;
  /** The latest expiry in each period. */
  readonly #deadlines = new Map<number, number>();
  readonly #tenantIds: Uint8Array[] = [];
  /** The positions in `#tenantIds`, by the id in hex, and that of the last row. */
  readonly #positions = new Map<string, number>();
  #position = 0;

  constructor({ first, end }: VersionRange) {
    this.#first = first;
    this.#states = new Uint8Array(end - first);
    this.#tenants = new Uint16Array(end - first);
    this.#periods = new Float64Array(end - first);
    this.#expiries = new Float64Array(end - first);
  }

  add({ version, time, header, stored }: SourceEvent): void {
    const row = version - this.#first;
    this.#states[row] = stored ? STATE.present : header[HEADER_STORED_AT] ? STATE.absent : STATE.notStored;
    this.#tenants[row] = this.#positionOf(header.subarray(HEADER_TENANT_AT, HEADER_STORED_AT));
    const expiresAt = readU64(header, HEADER_EXPIRES_AT)!;
    if (expiresAt === 0) return;
    const period = (this.#periods[row] = deadlineOf({ time, expiresAt }));
    this.#expiries[row] = expiresAt;
    this.#deadlines.set(period, Math.max(expiresAt, this.#deadlines.get(period) ?? 0));
  }

  finish(end: number): RowTable {
    const length = end - this.#first;
    const deadlines = this.#periods.subarray(0, length).map((period) => this.#deadlines.get(period) ?? 0);
    return {
      states: this.#states.slice(0, length),
      tenants: this.#tenants.slice(0, length),
      tenantIds: concatAll(this.#tenantIds),
      deadlines,
      leads: new Uint32Array(deadlines.map((deadline, row) => deadline - this.#expiries[row]!)),
    };
  }

  #positionOf(id: Uint8Array): number {
    if (equalBytes(id, this.#tenantIds[this.#position] ?? EMPTY)) return this.#position;
    const key = encodeHex(id);
    if (!this.#positions.has(key)) this.#positions.set(key, this.#tenantIds.push(new Uint8Array(id)) - 1);
    return (this.#position = this.#positions.get(key)!);
  }
}
