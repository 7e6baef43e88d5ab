// One log of the growth benchmark's SaaS: its files, its saved progress, and a node whose clock
// shows the benchmark's time.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { ALLOCATOR_ENV } from '../../../../cmd/start/allocator.ts';
import { type Client } from '../../../../src/client/client.ts';
import { writeFileAtomicSync } from '../../../../src/core/base/atomic-file.ts';
import { type Processes } from '../../../e2e/harness/processes.ts';
import { until } from '../../../fixtures/wait-until.ts';
import { peakBytesOf } from '../../machine.ts';
import { clientOf } from '../../sdk.ts';
import { startQed, type Qed } from '../../servers.ts';
import { WAIT_MS } from '../growing-log.ts';
import { DEFAULT_PLAN_DAYS } from './shape.ts';

const progressSchema = z.object({
  hasPlans: z.boolean().default(false),
  /** The number of complete steps. The log may have a part of the next one. */
  steps: z.number().default(0),
  /** The node's disk usage after the last step. */
  bytesBeforeExpiry: z.number().optional(),
  isExpired: z.boolean().default(false),
  isArchived: z.boolean().default(false),
  /** The highest resident memory of the node while the log grew, expired and was archived. */
  peakBytes: z.number().default(0),
});

export interface SaasLog {
  readonly size: number;
  /** The directory that has the data directory `log`, the `archive` and the progress. */
  readonly root: string;
  readonly progress: z.infer<typeof progressSchema>;
  /** Saves `progress`, with the peak memory of this node. */
  readonly save: (qed: Qed) => void;
  /** Starts the node with its clock at `time`. */
  readonly start: (time: number, options: { readonly hasArchive: boolean }) => Promise<Qed>;
}

/** A request with this header sets the node's clock to the header's value. */
export const TIME_HEADER = 'benchmark-time';

/** The node preloads this script. It has no timer, which would count as the idle node's work. */
const CLOCK_SCRIPT = `
const realNow = Date.now;
let offset = process.env.BENCHMARK_TIME - realNow();
Date.now = () => realNow() + offset;
require('node:diagnostics_channel').subscribe('http.server.request.start', ({ request }) => {
  const time = request.headers['${TIME_HEADER}'];
  if (time) offset = Math.max(offset, time - realNow());
});
`;

/** The number of seconds without a change after which the background work counts as finished. */
const QUIET_POLLS = 8;

export function openSaasLog(processes: Processes, directory: string, size: number, memory: string): SaasLog {
  const root = join(directory, String(size));
  mkdirSync(root, { recursive: true });
  const file = join(root, 'progress.json');
  const progress = progressSchema.parse(existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {});
  return {
    size,
    root,
    progress,
    save(qed) {
      progress.peakBytes = Math.max(progress.peakBytes, peakBytesOf(qed.pid()) ?? 0);
      writeFileAtomicSync(file, JSON.stringify(progress));
    },
    start(time, { hasArchive }) {
      const script = join(root, 'clock.cjs');
      writeFileSync(script, CLOCK_SCRIPT);
      const flags = ['--memory', memory, '--preset', 'audit', '--lifetime', `${DEFAULT_PLAN_DAYS}d`];
      if (hasArchive) flags.push('--archive', join(root, 'archive'));
      const clock = { NODE_OPTIONS: `--require ${JSON.stringify(script)}`, BENCHMARK_TIME: String(time) };
      return startQed(processes, join(root, 'log'), flags, { env: { ...ALLOCATOR_ENV, ...clock } });
    },
  };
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
    const names = paths.flatMap((path) => readdirSync(path)).join();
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
