// Tells which column files have no event in a search's range of time. Versions cannot, because an
// import gives old events a recent log time.
//
// A file's summary has its bounds in the absence of date rules. Under date rules, the first search
// computes them for all tenants. Bounds for each tenant would not fit the cache of a large log.
import { Lru } from '../../../core/base/lru.ts';
import type { Question, RuleHistories } from '../columns/question.ts';
import type { TimeBounds } from '../columns/time-bounds.ts';
import { columnsIn, type ColumnFile } from './column-file.ts';
import type { ColumnJobs } from './jobs.ts';

/** About 4 MiB. */
const CACHED_BOUNDS_MAX = 8_192;
const NO_HISTORIES: RuleHistories = new Map();

/** A range of log time has already narrowed the versions of the scope. */
function limitsEventTime({ range: { time, bounds } }: Question): boolean {
  return time === 'event' && (bounds.since ?? bounds.until) !== undefined;
}

export class FileTimes {
  readonly #jobs: ColumnJobs;
  readonly #computed = new Lru<string, TimeBounds>(CACHED_BOUNDS_MAX);

  constructor(jobs: ColumnJobs) {
    this.#jobs = jobs;
  }

  /** True only if the file's columns, even evicted ones, have no event in the range. No I/O. */
  excludes(file: ColumnFile, question: Question): boolean {
    if (file.bounds) return !this.#jobs.mayOverlap(file.bounds, question);
    if (file.columnsBytes === 0) return true;
    if (!limitsEventTime(question)) return false;
    const bounds = this.#known(file, question);
    return bounds !== undefined && !this.#jobs.mayOverlap(bounds, question);
  }

  /**
   * An estimate for planning. Date rules usually name the member that is detected anyway. If none
   * was detected, it is optimistic, so that a search visits the file once and loads its bounds.
   */
  probablyExcludes(file: ColumnFile, question: Question): boolean {
    if (!this.#isUnknown(file, question)) return this.excludes(file, question);
    const { event, log } = file.detectedBounds ?? {};
    const hasOnlyLogTimes = event?.[0] === log?.[0];
    return hasOnlyLogTimes || this.excludes(file, { ...question, histories: NO_HISTORIES });
  }

  /** Computes the bounds that `excludes` needs, unless they are known or the file is damaged. */
  async load(file: ColumnFile, question: Question, signal?: AbortSignal): Promise<void> {
    if (!this.#isUnknown(file, question)) return;
    const input = { columns: columnsIn(file), histories: question.histories };
    const bounds = await this.#jobs.run('bounds', input, signal);
    if (bounds) this.#computed.get(this.#keyOf(file, question), () => bounds);
  }

  #isUnknown(file: ColumnFile, question: Question): boolean {
    return file.columnsBytes > 0 && limitsEventTime(question) && !this.#known(file, question);
  }

  #known(file: ColumnFile, question: Question): TimeBounds | undefined {
    const { detectedBounds } = file;
    return detectedBounds?.dateRules === this.#jobs.digestOfDateRules(question.histories)
      ? detectedBounds
      : this.#computed.peek(this.#keyOf(file, question));
  }

  /** Questions with the same digest date each tenant's events alike, so they can share bounds. */
  #keyOf({ name }: ColumnFile, { histories }: Question): string {
    return `${name} ${this.#jobs.digestOfDateRules(histories)}`;
  }
}
