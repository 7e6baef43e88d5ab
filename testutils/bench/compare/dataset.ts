// Gives all systems the same events, and keeps what is needed to choose and check queries.
import { appendFileSync } from 'node:fs';
import { sendAll } from '../load.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, PAGE_EVENTS, type Store } from '../servers.ts';
import { labelsOf, nextEvents, textOf, type AuditEvent } from '../workload.ts';
import { settings } from './settings.ts';

/** Labels that are on 11 % and 19 % of the events. */
export const COMMON_LABELS = ['tenant:org_1', 'action:account.viewed'];
/** Scans and warm-up read only this many of the first events. Cold pages read only later ones. */
export const SCANNED_EVENTS = Math.ceil(settings.events / 4);
const STEP_REQUESTS = 20;
const COLD_LABELS = 490;

export class Dataset {
  size = 0;
  /** The number of events with both `COMMON_LABELS`. */
  commonEvents = 0;
  /** The path of a file with the scanned events. */
  readonly ndjson: string;
  readonly #stores: readonly Store[];
  readonly #coldCounts = { tenant: new Map<string, number>(), actor: new Map<string, number>() };

  constructor(stores: readonly Store[], ndjson: string) {
    this.#stores = stores;
    this.ndjson = ndjson;
  }

  async growTo(size: number): Promise<void> {
    while (this.size < size) {
      const batches: AuditEvent[][] = [];
      while (batches.length < STEP_REQUESTS && this.size < size)
        batches.push(this.#generate(Math.min(BULK_EVENTS, size - this.size)));
      await Promise.all(
        this.#stores.map((store) => sendAll(store, BULK_CONNECTIONS, batches.map(store.bulk).values())),
      );
    }
  }

  /** The rarest values that fill a page, dealt out so that all runs get an equally sparse share. */
  coldValues(field: 'tenant' | 'actor', run: number): string[] {
    return [...this.#coldCounts[field]]
      .filter(([value, count]) => count >= PAGE_EVENTS && !COMMON_LABELS.includes(`${field}:${value}`))
      .toSorted(([, a], [, b]) => a - b)
      .slice(0, COLD_LABELS)
      .filter((_, at) => at % settings.runs === run)
      .map(([value]) => value);
  }

  #generate(count: number): AuditEvent[] {
    const events = nextEvents(count);
    const isScanned = this.size < SCANNED_EVENTS;
    if (isScanned) appendFileSync(this.ndjson, `${events.map(textOf).join('\n')}\n`);
    for (const event of events) {
      const labels = labelsOf(event);
      if (COMMON_LABELS.every((label) => labels.includes(label))) this.commonEvents++;
      if (isScanned) continue;
      increment(this.#coldCounts.tenant, event.fields[0]);
      increment(this.#coldCounts.actor, event.fields[1]);
    }
    this.size += count;
    return events;
  }
}

function increment(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}
