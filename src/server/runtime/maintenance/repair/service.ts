// Runs the scrubber and the repairs that an operator requests, one at a time.
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { parseObjectName } from '../../../archive/object-names.ts';
import { openStore } from '../../../archive/store/open-store.ts';
import { watchProgress } from '../../../archive/store/watch-progress.ts';
import { waitAtMost } from '../../../../core/base/clock.ts';
import { QedError } from '../../../../core/base/errors.ts';
import { counter, gauge } from '../../../../core/base/metrics.ts';
import { Mutex } from '../../../../core/base/mutex.ts';
import { repeat } from '../../../../core/base/sleep.ts';
import { type Node, type NodeContext, type Service } from '../../node.ts';
import { repairAll, type RepairProgress } from './full-repair.ts';
import { segmentOf } from './local-repair.ts';
import { Scrubber, type ScrubberOptions } from './scrubber.ts';
import { route } from '../../../consensus/peers/peer-call.ts';
import { PEER_API } from '../../peer-api.ts';

interface RepairRequest {
  /** The location of a backup. */
  readonly from?: string | undefined;
  readonly acceptDataLoss?: boolean | undefined;
}

interface RepairJob extends RepairProgress {
  readonly id: string;
  isDone: boolean;
  error?: QedError;
}

export interface RepairService extends Service {
  /** Starts a repair in the background. */
  readonly request: (request: RepairRequest) => RepairJob;
  /** The latest repair, after waiting briefly for its end. */
  readonly poll: () => Promise<RepairJob | undefined>;
}

const STEP_MS = 1_000;
const POLL_MS = 1_000;
/** A request to a hung archive ends only when the store is closed, after the node. */
const CLOSE_MS = 2_000;

export function createRepairService(
  { expiryCutoff }: Node,
  context: NodeContext,
  { path, archive }: Pick<ScrubberOptions, 'path' | 'archive'>,
): RepairService {
  const { health, state } = context;
  const { registry } = context.metrics;
  const repairs = counter(
    registry,
    'qed_repairs_total',
    'Segments that this node has repaired by itself, on its disk or in the archive.',
  );
  gauge(
    registry,
    'qed_damaged_files',
    'Missing or corrupt segment files and archive objects that await repair.',
    () => health.status().damage.length,
  );
  const stop = new AbortController();
  const duty = context.duties.start('scrub');
  const watched = archive && {
    store: watchProgress(archive.store, () => duty.advance()),
    writer: archive.writer,
  };
  const options: ScrubberOptions = {
    ...context,
    expiryCutoff,
    archive: watched,
    store: watched?.store,
    path: path === undefined ? undefined : join(path, 'scrub.json'),
    signal: stop.signal,
    onRepaired: () => repairs.inc(),
  };
  const scrubber = new Scrubber(options);
  const turns = new Mutex();
  let latest: { readonly job: RepairJob; readonly done: Promise<void> } | undefined;

  /** Scrubbing waits for a requested repair, which checks everything and reports by itself. */
  async function repairInstead(request: RepairRequest, job: RepairJob): Promise<void> {
    duty.succeed(Infinity);
    await runJob(options, request, job);
    duty.succeed();
  }

  return {
    request(request) {
      if (latest?.job.isDone === false)
        throw new QedError(
          'bad-request',
          `a repair is already running: ${latest.job.checked} of ${latest.job.total} segments are checked`,
          {
            hint: 'Wait until the node logs its result, or restart the node to cancel the repair.',
          },
        );
      const job = {
        id: randomUUID(),
        isDone: false,
        total: 0,
        checked: 0,
        repaired: 0,
        checkpoints: 0,
        lost: 0,
        gaps: [],
        incomplete: [],
        isManifestRebuilt: false,
        isArchiveCreated: false,
        tampered: [],
      };
      latest = { job, done: turns.run(() => repairInstead(request, job)) };
      return job;
    },
    async poll() {
      if (latest) await waitAtMost(POLL_MS, latest.done);
      return latest?.job;
    },
    routes: [
      route(PEER_API.damaged, ({ name }) => {
        const object = parseObjectName(name);
        if (!object || !('first' in object)) return undefined;
        health.reportDamage({ name, kind: object.kind, ...segmentOf(state, object.first) });
        return null;
      }),
    ],
    start() {
      // Applying the log may have taken long.
      duty.succeed();
      const stopSteps = repeat(STEP_MS, () => turns.run(() => scrubber.step(duty)));
      return {
        async close() {
          stop.abort();
          await waitAtMost(
            CLOSE_MS,
            stopSteps().then(() => turns.idle()),
          );
          await scrubber.save();
        },
      };
    },
  };
}

async function runJob(
  options: ScrubberOptions,
  { from, acceptDataLoss }: RepairRequest,
  job: RepairJob,
): Promise<void> {
  try {
    const backup = from === undefined ? undefined : await openStore(from);
    try {
      await repairAll(options, { backup, acceptDataLoss }, job);
    } finally {
      await backup?.close();
    }
    options.logger.warn({ repaired: job.repaired, lost: job.lost }, 'the requested repair is complete');
  } catch (cause) {
    options.logger.error({ err: cause }, 'the requested repair failed');
    job.error =
      cause instanceof QedError
        ? cause
        : new QedError('server-failed', 'the repair failed; see the log of the node');
  }
  job.isDone = true;
}
