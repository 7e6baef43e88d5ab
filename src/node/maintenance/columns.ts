// Builds the columns that searches read. Sealed segments and the open one have a loop each, so that
// the newest events do not wait for a backlog. Columns never take the disk's reserve.
//
// The loop for the newest events pauses, chooses a build from what happened meanwhile, and runs it.
import { logThrottled } from '../../base/logger.ts';
import { stopAll, repeat, sleep } from '../../base/sleep.ts';
import { type MaintainedState, type StateReader } from '../../state/state-machine.ts';
import { type ColumnPressure } from '../../storage/column-cache/column-lag.ts';
import { type DiskReserve } from '../../storage/disk-reserve.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { type NodeContext, type Service } from '../node.ts';

const POLL_MS = 250;
const RETRY_MS = 30_000;

/** The pause between two builds of the newest events. A scan cuts it short, to the `shortest`. */
const PAUSE_MS = { usual: 1_000, urgent: 100, shortest: 10 };

/** The fewest events that are worth a build. */
const EVENTS_MIN = {
  /** Bulk appends are waiting for it. */
  behind: 1,
  /** A build costs about two scans, so it follows all but the shortest. */
  scanned: 16,
  /** There is time to prepare a quick first search. */
  quiet: 128,
  /** A scan of fewer would not be noticed. */
  busy: 2_048,
};
/** A log is quiet below this rate of appends. */
const QUIET_EVENTS_PER_SECOND = 100;
/**
 * The number of events in one pause that indicates an import. The segment is then soon sealed, and
 * built as a whole.
 */
const IMPORT_EVENTS = 3_000;

export type DiskRoom = Pick<DiskReserve, 'available' | 'bytes'>;

interface ColumnContext extends Pick<NodeContext, 'logger' | 'now'> {
  readonly state: StateReader & Pick<MaintainedState, 'columns'>;
}

/** What happened during a pause. */
interface Pause {
  readonly plannedMs: number;
  readonly appendedEvents: number;
  /** A search has scanned local events since the previous pause. */
  readonly wasScanned: boolean;
}

/** `open` covers only the open segment, and `urgent` also the sealed ones that lack columns. */
type Build = { readonly kind: 'none' } | { readonly kind: 'open' | 'urgent'; readonly eventsMin: number };

export function columnService({ state, logger, now }: ColumnContext, reserve: DiskRoom | undefined): Service {
  const { files, builder } = state.columns;
  // With a margin, so that columns never cause appends to be rejected.
  const hasRoom = (bytes: number) => !reserve || reserve.available() >= reserve.bytes + bytes;
  const hasBacklog = () => builder.backlog().some((segment) => builder.isPending(segment));
  /** Aborted once a search has scanned local events. */
  let scanned = new AbortController();

  function report(error: unknown, signal: AbortSignal): void {
    // The scrubber reports damage.
    if (!signal.aborted && !(error instanceof DamageError))
      logThrottled(logger, 'warn', 'cannot build search columns; retrying', error);
  }

  async function buildSealed(signal: AbortSignal): Promise<void> {
    try {
      await files.tidy(now(), signal);
      await builder.buildSealed({ signal, hasRoom });
    } catch (error) {
      report(error, signal);
    }
  }

  /** Also ends when the service stops. */
  async function pauseUntilScan(signal: AbortSignal): Promise<Pause> {
    const sizeBefore = state.balloon.size;
    const plannedMs = builder.pressure().isUrgent ? PAUSE_MS.urgent : PAUSE_MS.usual;
    const wake = () => scanned.abort();
    signal.addEventListener('abort', wake);
    await sleep(plannedMs, scanned.signal);
    signal.removeEventListener('abort', wake);
    const wasScanned = scanned.signal.aborted;
    scanned = new AbortController();
    return { plannedMs, appendedEvents: state.balloon.size - sizeBefore, wasScanned };
  }

  async function buildNewest(signal: AbortSignal): Promise<void> {
    const pause = await pauseUntilScan(signal);
    if (signal.aborted) return;
    if (state.isImporting) {
      // The node is catching up. Appends must not wait for the columns of all that it receives.
      builder.resetLag();
      return;
    }
    const build = chooseBuild(pause, builder.pressure(), hasBacklog);
    try {
      if (build.kind === 'urgent') await builder.buildUrgent(build.eventsMin, { signal, hasRoom });
      if (build.kind === 'open') await builder.buildOpen(build.eventsMin, { signal, hasRoom });
    } catch (error) {
      report(error, signal);
      await sleep(RETRY_MS, signal);
    }
  }

  return {
    start() {
      builder.resetLag();
      builder.onScan = () => scanned.abort();
      const retry = () => {
        builder.retryFailed();
        return Promise.resolve();
      };
      const loops = [
        repeat(POLL_MS, buildSealed),
        repeat(PAUSE_MS.shortest, buildNewest),
        repeat(RETRY_MS, retry),
      ];
      return { close: () => stopAll(loops) };
    },
  };
}

/** `hasBacklog` is a function because it may visit every segment. */
function chooseBuild(pause: Pause, { isUrgent, isBehind }: ColumnPressure, hasBacklog: () => boolean): Build {
  if (isUrgent) return { kind: 'urgent', eventsMin: isBehind ? EVENTS_MIN.behind : eventsMinAfter(pause) };
  // Small files are wasted work during an import, even while it waits for a sealed segment's build.
  const isImportRunning = pause.appendedEvents >= IMPORT_EVENTS;
  if (isImportRunning || (isBehind && hasBacklog())) return { kind: 'none' };
  return { kind: 'open', eventsMin: eventsMinAfter(pause) };
}

function eventsMinAfter({ plannedMs, appendedEvents, wasScanned }: Pause): number {
  if (wasScanned) return EVENTS_MIN.scanned;
  const eventsPerSecond = (1_000 * appendedEvents) / plannedMs;
  return eventsPerSecond < QUIET_EVENTS_PER_SECOND ? EVENTS_MIN.quiet : EVENTS_MIN.busy;
}
