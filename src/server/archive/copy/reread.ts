// Nobody reads a backup until it is needed, so its decay would go unnoticed. Each run of a copy
// therefore rereads the objects that were checked longest ago. Copying an object checks it too.
import { type ObjectRef } from '../manifest.ts';

/** When each object was last found intact, by name. Unix time in milliseconds. */
export type CheckTimes = Readonly<Record<string, number>>;

export interface Reread {
  /** How many objects this run has reread, `of` those that the copy had before. */
  readonly objects: number;
  readonly of: number;
  readonly bytes: number;
  /** Missing or corrupt objects. The copy now has them again, or no longer needs them. */
  readonly damaged: readonly string[];
  /** When the least recently checked object was read. Null if one has no recorded check. */
  readonly oldestCheck: number | null;
}

type Sized = Pick<ObjectRef, 'name' | 'length'>;

const BUDGET_BYTES_MIN = 2 ** 30;
/** A larger copy gets a larger budget, so that about this many runs cover it. */
const RUNS_PER_PASS = 100;
/** What a request costs, however small its object. */
const OBJECT_BYTES_MIN = 64 * 1024;

const costOf = ({ length }: Sized): number => Math.max(length, OBJECT_BYTES_MIN);

/** The last object may exceed the budget, so that none is too large to be checked. */
export function dueObjects(objects: readonly Sized[], times: CheckTimes, now: number, budget?: number) {
  const total = objects.reduce((sum, object) => sum + costOf(object), 0);
  let left = budget ?? Math.max(BUDGET_BYTES_MIN, total / RUNS_PER_PASS);
  const timeOf = ({ name }: Sized): number => checkTime(times, name, now) ?? 0;
  const due = new Set<string>();
  for (const object of objects.toSorted((a, b) => timeOf(a) - timeOf(b))) {
    if (left <= 0) break;
    due.add(object.name);
    left -= costOf(object);
  }
  return due;
}

/** Keeps the times of `names` only, and dates those that `isChecked` to now. */
export function recordChecks(
  names: readonly string[],
  isChecked: (name: string) => boolean,
  times: CheckTimes,
  now: number,
): { readonly checkedAt: CheckTimes } & Pick<Reread, 'oldestCheck'> {
  const checkedAt: Record<string, number> = {};
  let oldestCheck: number | null = now;
  for (const name of names) {
    const time = isChecked(name) ? now : checkTime(times, name, now);
    if (time !== undefined) checkedAt[name] = time;
    oldestCheck = time === undefined || oldestCheck === null ? null : Math.min(oldestCheck, time);
  }
  return { checkedAt, oldestCheck };
}

/** A time from a clock that was ahead must not postpone a check. */
function checkTime(times: CheckTimes, name: string, now: number): number | undefined {
  const time = times[name];
  return time !== undefined && time <= now ? time : undefined;
}
