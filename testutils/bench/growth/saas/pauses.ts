// Appends to a grown log beside its background work, and records the longest wait of an append.
import { setTimeout as sleep } from 'node:timers/promises';
import { beside, withConnections } from '../../load.ts';
import { elapsed, report } from '../../machine.ts';
import { qedPost, type Qed } from '../../servers.ts';
import { appendJsonOf } from '../events.ts';
import { BACKGROUND_WORK, type SaasLog } from './saas-log.ts';
import { furtherEvents } from './shape.ts';

const PAUSE_MS_MAX = 1_000;
/** The time between two appends, and so the most by which a pause can be underestimated. */
const GAP_MS = 50;
const SAVE_EVERY_MS = 10_000;

/** Endless requests for single appends. The log must have no other writer meanwhile. */
export async function singleAppendsTo(qed: Qed, { size }: SaasLog): Promise<Iterator<Buffer, never>> {
  const events = furtherEvents(await qed.size(), size);
  return { next: () => ({ value: qedPost('/events', appendJsonOf(events.next().value)) }) };
}

/** An append that is refused fails the run. The longest one of all runs stays in the progress. */
export async function withAppendsBeside(
  log: SaasLog,
  qed: Qed,
  name: (typeof BACKGROUND_WORK)[number],
  work: () => Promise<unknown>,
): Promise<void> {
  const pauseMs = (log.progress.pauseMs[log.memory] ??= {});
  const requests = await singleAppendsTo(qed, log);
  let savedAt = performance.now();
  await withConnections(qed, 1, ([connection]) => {
    async function append(): Promise<void> {
      const ms = await elapsed(() => connection!.send(requests.next().value));
      if (ms > PAUSE_MS_MAX / 2) printProgress(log, `an append took ${Math.round(ms)} ms during ${name}`);
      pauseMs[name] = Math.max(pauseMs[name] ?? 0, ms);
      if (performance.now() - savedAt >= SAVE_EVERY_MS) {
        log.save(qed, name);
        savedAt = performance.now();
      }
      await sleep(GAP_MS);
    }
    return beside([append], work);
  });
  log.save(qed, name);
}

export function printProgress({ size }: SaasLog, text: string): void {
  console.log(`${new Date().toISOString().slice(11, 19)} ${size} events: ${text}`);
}

/** Reports the longest appends of all runs with this `--memory`, and names what is unmeasured. */
export function reportPauses({ size, memory, progress }: SaasLog): void {
  for (const name of BACKGROUND_WORK) {
    const subject = `${size} events, longest append during ${name}`;
    const ms = progress.pauseMs[memory]?.[name];
    if (ms === undefined) console.log(`${subject}: not measured at --memory ${memory} so far`);
    else report(`${subject}: ${Math.round(ms)} ms`, `at most ${PAUSE_MS_MAX} ms`, ms <= PAUSE_MS_MAX);
  }
}
