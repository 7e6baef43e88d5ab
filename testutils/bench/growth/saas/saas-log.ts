// One log of the growth benchmark's SaaS: its files, its saved progress, and a node whose clock
// shows the benchmark's time.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { ALLOCATOR_ENV } from '../../../../cmd/start/allocator.ts';
import { type Client } from '../../../../src/client/client.ts';
import { writeFileAtomicSync } from '../../../../src/core/base/atomic-file.ts';
import { type Processes } from '../../../e2e/harness/processes.ts';
import { until } from '../../../fixtures/wait-until.ts';
import { cpuSecondsOf, peakBytesOf } from '../../machine.ts';
import { clientOf } from '../../sdk.ts';
import { startQed, type Qed } from '../../servers.ts';
import { WAIT_MS } from '../growing-log.ts';
import { DEFAULT_PLAN_DAYS, NOW } from './shape.ts';

export const BACKGROUND_WORK = ['expiry', 'archiving and a state snapshot', 'purge'] as const;

const progressSchema = z.object({
  hasPlans: z.boolean().default(false),
  /** The number of complete steps. The log may have a part of the next one. */
  steps: z.number().default(0),
  /** The root of the history tree, in hex, as the node signed it early in the run. */
  early: z.object({ version: z.number(), historyDigest: z.string() }).optional(),
  /** The size of the log after the last step. Later events change no answer that is checked. */
  grownSize: z.number().optional(),
  /** The node's disk usage after the last step. */
  bytesBeforeExpiry: z.number().optional(),
  isExpired: z.boolean().default(false),
  isArchived: z.boolean().default(false),
  /** Set once the erasure of a tenant may have been logged. */
  isErasing: z.boolean().default(false),
  /** The highest resident memory of the node so far, by its `--memory`. */
  peakBytes: z.record(z.string(), z.number()).default({}),
  /** The longest append so far, in milliseconds, by `--memory` and by the work beside it. */
  pauseMs: z.record(z.string(), z.partialRecord(z.enum(BACKGROUND_WORK), z.number())).default({}),
  /** The seconds of each stage, of all runs together: elapsed, and of the node's CPU. */
  seconds: z.record(z.string(), z.object({ elapsed: z.number(), cpu: z.number() })).default({}),
  /** The latest time that the node's clock has shown since the log was grown. */
  time: z.number().default(NOW),
});

export interface SaasOptions {
  readonly size: number;
  readonly memory: string;
  /** The node's `--cache-size`, once it has an archive. Without one, it keeps all events. */
  readonly cacheSize: string | undefined;
}

export interface SaasLog extends SaasOptions {
  /** The directory that has the data directory `log`, the `archive` and the progress. */
  readonly root: string;
  readonly progress: z.infer<typeof progressSchema>;
  /**
   * Saves `progress`, with the node's clock and peak memory. The time since the last call, or
   * since the start, counts for `stage`. Throws if the disk is nearly full.
   */
  readonly save: (qed: Qed, stage?: string) => void;
  /** Starts the node with its clock at `time`, or where the clock stood when the node last ran. */
  readonly start: (options: { readonly time?: number; readonly hasArchive: boolean }) => Promise<Qed>;
  /** The time on the clock of the node that was started last, unless a request has advanced it. */
  readonly now: () => number;
}

/** A request with this header sets the node's clock to the header's value. */
export const TIME_HEADER = 'benchmark-time';

/** The node and the commands preload this script. A timer would count as the idle node's work. */
const CLOCK_SCRIPT = `
const realNow = Date.now;
let offset = Number(process.env.BENCHMARK_CLOCK_OFFSET);
Date.now = () => realNow() + offset;
require('node:diagnostics_channel').subscribe('http.server.request.start', ({ request }) => {
  const time = request.headers['${TIME_HEADER}'];
  if (time) offset = Math.max(offset, time - realNow());
});
`;

/** The number of seconds without a change after which the background work counts as finished. */
const QUIET_POLLS = 8;
/** The benchmark stops when the disk has less room. */
export const FREE_BYTES_MIN = 8e9;

export function openSaasLog(processes: Processes, directory: string, options: SaasOptions): SaasLog {
  const { size, memory, cacheSize } = options;
  const root = join(directory, String(size));
  mkdirSync(root, { recursive: true });
  const file = join(root, 'progress.json');
  const progress = progressSchema.parse(existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {});
  let offset = 0;
  let counted = { elapsed: 0, cpu: 0 };
  const now = () => Date.now() + offset;
  return {
    ...options,
    root,
    progress,
    now,
    save(qed, stage) {
      const used = { elapsed: performance.now() / 1_000, cpu: cpuSecondsOf(qed.pid()) ?? counted.cpu };
      if (stage !== undefined) {
        const sum = (progress.seconds[stage] ??= { elapsed: 0, cpu: 0 });
        for (const kind of ['elapsed', 'cpu'] as const) sum[kind] += used[kind] - counted[kind];
      }
      counted = used;
      progress.time = Math.max(progress.time, now());
      progress.peakBytes[memory] = Math.max(progress.peakBytes[memory] ?? 0, peakBytesOf(qed.pid()) ?? 0);
      writeFileAtomicSync(file, JSON.stringify(progress));
      assert(
        freeBytesAt(root) >= FREE_BYTES_MIN,
        `less than ${FREE_BYTES_MIN / 1e9} GB of the disk are free`,
      );
    },
    start({ time = progress.time, hasArchive }) {
      const script = join(root, 'clock.cjs');
      writeFileSync(script, CLOCK_SCRIPT);
      offset = time - Date.now();
      counted = { elapsed: performance.now() / 1_000, cpu: 0 };
      const flags = ['--memory', memory, '--preset', 'audit', '--lifetime', `${DEFAULT_PLAN_DAYS}d`];
      if (hasArchive) flags.push('--archive', join(root, 'archive'));
      if (hasArchive && cacheSize !== undefined) flags.push('--cache-size', cacheSize);
      const env = {
        ...ALLOCATOR_ENV,
        NODE_OPTIONS: `--require ${JSON.stringify(script)}`,
        BENCHMARK_CLOCK_OFFSET: String(offset),
      };
      return startQed(processes, join(root, 'log'), flags, { env });
    },
  };
}

export function freeBytesAt(path: string): number {
  const { bavail, bsize } = statfsSync(path);
  return bavail * bsize;
}

/** Returns a client whose clock starts at `time`. */
export function clientAt(qed: Qed, time: number): Promise<Client> {
  const offset = time - Date.now();
  return clientOf(qed, { now: () => Date.now() + offset });
}

/**
 * Waits until the columns are built, `isDone` holds, and no segment file or archived object comes
 * or goes. CPU time would not tell, because how much an idle node uses is what we measure. The
 * wait counts polls instead of seconds, and ignores failed ones, so it survives a suspension.
 */
export async function untilQuiet(
  { root }: SaasLog,
  qed: Qed,
  what: string,
  isDone: () => Promise<boolean>,
): Promise<void> {
  const folders = ['log/segments', 'archive/entries', 'archive/payloads', 'archive/state'];
  let previous = '';
  let quietPolls = 0;
  async function poll(): Promise<boolean> {
    await sleep(1_000);
    const paths = folders.map((folder) => join(root, folder)).filter((path) => existsSync(path));
    // Appends beside the wait keep adding columns, whose backlog has a metric.
    const names = paths
      .flatMap((path) => readdirSync(path).filter((name) => !name.endsWith('.columns')))
      .join();
    quietPolls = names === previous ? quietPolls + 1 : 0;
    previous = names;
    if (quietPolls < QUIET_POLLS) return false;
    quietPolls = 0;
    return (await qed.metric('qed_column_backlog_files')) === 0 && (await isDone());
  }
  function reportFailure(error: unknown): false {
    assert(existsSync(`/proc/${qed.pid()}`), 'the node has exited');
    console.log(`waiting until ${what}: ${String(error)}`);
    return false;
  }
  await until(what, () => poll().catch(reportFailure), WAIT_MS);
}
