// Builds the columns that searches read. Sealed segments and the open one have a loop each, so that
// the newest events do not wait for a backlog. Columns never take the disk's reserve.
import { logThrottled } from '../../base/logger.ts';
import { stopAll, repeat, sleep } from '../../base/sleep.ts';
import { type MaintainedState, type StateReader } from '../../state/state-machine.ts';
import { type DiskReserve } from '../../storage/disk-reserve.ts';
import { DamageError } from '../../storage/sealed/damage.ts';
import { type NodeContext, type Service } from '../node.ts';

const POLL_MS = 250;
const RETRY_MS = 30_000;
/** Without searches, the newest events are built this often, if a scan would be noticed. */
const [UNSEARCHED_MS, UNSEARCHED_EVENTS] = [1_000, 2_048];
/** Below this rate of appends, there is time to build fewer events, for a quick first search. */
const [QUIET_EVENTS_PER_SECOND, QUIET_EVENTS] = [100, 128];
/** If so many events arrive in one pause, the segment is soon sealed, and built as a whole. */
const IMPORT_EVENTS = 3_000;
/** A build costs about two scans, so it follows a scan at once, unless that was of fewer events. */
const SEARCHED_EVENTS = 16;
/** While columns are urgent, they are built this often even without a scan. */
const URGENT_MS = 100;
/** The shortest pause between two builds of the newest events. */
const OPEN_PAUSE_MS = 10;

export type DiskRoom = Pick<DiskReserve, 'available' | 'bytes'>;

interface ColumnContext extends Pick<NodeContext, 'logger' | 'now'> {
  readonly state: StateReader & Pick<MaintainedState, 'columns'>;
}

export function columnService({ state, logger, now }: ColumnContext, reserve: DiskRoom | undefined): Service {
  const { files, builder } = state.columns;
  // With a margin, so that columns never cause appends to be rejected.
  const hasRoom = (bytes: number) => !reserve || reserve.available() >= reserve.bytes + bytes;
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

  async function buildOpen(signal: AbortSignal): Promise<void> {
    const sizeBefore = state.balloon.size;
    const wake = () => scanned.abort();
    signal.addEventListener('abort', wake);
    const pauseMs = builder.pressure().isUrgent ? URGENT_MS : UNSEARCHED_MS;
    await sleep(pauseMs, scanned.signal);
    signal.removeEventListener('abort', wake);
    const appended = state.balloon.size - sizeBefore;
    const isQuiet = (1_000 * appended) / pauseMs < QUIET_EVENTS_PER_SECOND;
    const unsearchedMin = isQuiet ? QUIET_EVENTS : UNSEARCHED_EVENTS;
    const eventsMin = scanned.signal.aborted ? SEARCHED_EVENTS : unsearchedMin;
    scanned = new AbortController();
    if (signal.aborted) return;
    if (state.isImporting) {
      builder.resetLag();
      return;
    }
    const { isUrgent, isBehind } = builder.pressure();
    // During an import, which may be waiting for a sealed segment, small files are wasted work.
    const isImport =
      appended >= IMPORT_EVENTS || (isBehind && state.sealed.all().some((one) => builder.isPending(one)));
    try {
      if (isUrgent) await builder.buildUrgent(isBehind ? 1 : eventsMin, { signal, hasRoom });
      else if (!isImport) await builder.buildOpen(eventsMin, { signal, hasRoom });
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
      const loops = [repeat(POLL_MS, buildSealed), repeat(OPEN_PAUSE_MS, buildOpen), repeat(RETRY_MS, retry)];
      return { close: () => stopAll(loops) };
    },
  };
}
