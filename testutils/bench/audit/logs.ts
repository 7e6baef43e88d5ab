// The logs that the audit benchmark reads. A real node writes each, and a later run reuses it.
import { join } from 'node:path';
import { ALLOCATOR_ENV } from '../../../cmd/start/allocator.ts';
import { PRESETS } from '../../../src/server/administration/label-rules/presets.ts';
import { RULE_LABELS_MAX } from '../../../src/core/protocol/label-rules/derive.ts';
import { SEGMENT_LENGTH } from '../../../src/server/storage/sealed/object.ts';
import { type Processes } from '../../e2e/harness/processes.ts';
import { appendJsonOf, eventAt } from '../growth/events.ts';
import { untilSettled } from '../growth/growing-log.ts';
import { sendAll } from '../load.ts';
import { BULK_EVENTS, qedPost, startQed, type Qed, type QedOptions } from '../servers.ts';

export type Appends = 'single' | 'bulk';

/** The requests that append the events of the growth benchmark from `first` up to `end`. */
export function* requestsOf(appends: Appends, first: number, end: number): Generator<Buffer> {
  const step = appends === 'single' ? 1 : BULK_EVENTS;
  for (let at = first; at < end; at += step) {
    const length = Math.min(step, end - at);
    const events = Array.from({ length }, (_, i) => appendJsonOf(eventAt(at + i))).join();
    yield appends === 'single'
      ? qedPost('/events', events)
      : qedPost('/events/bulk', `{"events":[${events}]}`);
  }
}

/** Starts a node whose first event has the label rules of the audit preset. */
export async function startWithRules(processes: Processes, path: string, options?: QedOptions): Promise<Qed> {
  const qed = await startQed(processes, path, ['--memory', '2G'], { env: ALLOCATOR_ENV, ...options });
  if ((await qed.size()) === 0)
    await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules: PRESETS.audit }))].values());
  return qed;
}

/** Serves a log of at least so many events. One connection makes each request a batch. */
export async function serveLog(
  processes: Processes,
  root: string,
  appends: Appends,
  events: number,
): Promise<Qed> {
  const qed = await startWithRules(processes, join(root, appends));
  await sendAll(qed, 1, requestsOf(appends, (await qed.size()) - 1, events));
  return qed;
}

/** Four rules derive 16 new labels each from an event, which fills the label index quickly. */
const LISTS = ['a', 'b', 'c', 'd'];
const LABELLED_BATCH = 250;

function* labelledRequests(first: number, end: number): Generator<Buffer> {
  for (let at = first; at < end; at += LABELLED_BATCH) {
    const events = Array.from({ length: LABELLED_BATCH }, (_, i) => {
      const values = Array.from({ length: RULE_LABELS_MAX }, (_value, k) => `${at + i}.${k}`);
      return { event: JSON.stringify({ values }) };
    });
    yield qedPost('/events/bulk', JSON.stringify({ events }));
  }
}

/** Serves a log with at least so many labels. Its archive has a state snapshot. */
export async function serveLabelledLog(
  processes: Processes,
  root: string,
  labels: number,
  options?: QedOptions,
) {
  const archive = join(root, 'labels-archive');
  const qed = await startQed(
    processes,
    join(root, 'labels'),
    ['--memory', '4G', '--archive', archive],
    options,
  );
  const rules = LISTS.map((name) => ({ name, pointer: '/values/*', type: 'value' }));
  if ((await qed.size()) === 0)
    await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules }))].values());
  const events = Math.max(SEGMENT_LENGTH, labels / LISTS.length / RULE_LABELS_MAX);
  await sendAll(qed, 1, labelledRequests((await qed.size()) - 1, events));
  await untilSettled(qed);
  return { qed, archive };
}
