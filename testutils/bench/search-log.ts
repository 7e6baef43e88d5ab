// The log that the search benchmark compares with other tools. The restart benchmark reads it too.
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { BULK_EVENTS, qedPost } from './servers.ts';
import { appendJsonOf, nextEvents, textOf, type AuditEvent } from './workload.ts';

export const FAILED_EVERY = 2_000;
export const DENIED_EVERY = 200;

/** An unfinished log is removed. */
export function searchLog(directory: string, events: number) {
  const root = resolve(directory, `search-${events}`);
  const done = join(root, 'log.done');
  const isFilled = existsSync(done);
  if (!isFilled) rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  return {
    root,
    path: join(root, 'log'),
    isFilled,
    markFilled: () => writeFileSync(done, ''),
  };
}

function outcomeOf(number: number): string {
  const failed =
    number % FAILED_EVERY === 0 ? `,"message":"Failed password for port ${number % 60_000}"` : '';
  return `"failure","errorCode":"AccessDenied"${failed}`;
}

export interface SearchBatch {
  /** The number of events before it. */
  readonly first: number;
  readonly request: () => Buffer;
  readonly ndjson: () => string;
}

/** The audit workload with some failures, for the events from `from` up to `to`. */
export function* searchBatches(from: number, to: number): Generator<SearchBatch> {
  for (let first = from; first < to; first += BULK_EVENTS) {
    const events = nextEvents(Math.min(BULK_EVENTS, to - first));
    const render = (format: (event: AuditEvent) => string, escape = (text: string) => text) =>
      events.map((event, i) =>
        (first + i + 1) % DENIED_EVERY === 0
          ? format(event).replace(escape('"success"'), escape(outcomeOf(first + i + 1)))
          : format(event),
      );
    const json = () => render(appendJsonOf, (text) => text.replaceAll('"', '\\"')).join();
    yield {
      first,
      request: () => qedPost('/events/bulk', `{"events":[${json()}]}`),
      ndjson: () => `${render(textOf).join('\n')}\n`,
    };
  }
}

export function* requestsOf(batches: Iterable<SearchBatch>): Generator<Buffer> {
  for (const { request } of batches) yield request();
}
