// Payloads of one tenant that expire during the run, in the tail and in evicted segments.
import { randomBytes } from 'node:crypto';
import { urlOf, type Cluster } from '../../../cmd/cluster/local/layout.ts';
import { SKEW_MS } from '../../../src/core/protocol/limits.ts';
import { request, tryRequest } from './requests.ts';

const TENANT = 'expiring';
const LIFETIME_MS = 20_000;
/** Payloads are deleted only `SKEW_MS` after their expiry. This brings a short run past that. */
export const BACKDATING_MS = SKEW_MS - 60_000;
export const EXPIRING_EVENTS = 600;
/** Searching all files for each payload would be slow, so those of this period are the same. */
const PERIOD_MS = 30_000;
/** A request that has timed out may still be logged. */
const APPEND_MS_MAX = 30_000;

interface Period {
  readonly event: string;
  /** From then on, nodes may delete all its payloads. */
  readonly dueAt: number;
}

const randomEvent = (): string => randomBytes(24).toString('base64url');

export class ExpiringEvents {
  readonly #cluster: Cluster;
  readonly #periods: Period[] = [];
  #periodEnd = 0;
  #appends = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** The nodes' clocks must be `BACKDATING_MS` behind. Returns the payload. */
  async preload(): Promise<Buffer> {
    const cluster = this.#cluster;
    const url = urlOf(cluster.nodes[0]!);
    const event = randomEvent();
    await request(cluster, `${url}/retention`, { body: { tenant: TENANT, lifetimeMs: LIFETIME_MS } });
    const events = Array.from({ length: EXPIRING_EVENTS }, () => ({ event, tenant: TENANT }));
    await request(cluster, `${url}/events/bulk`, { body: { events } });
    this.#periods.push({ event, dueAt: Date.now() - BACKDATING_MS + LIFETIME_MS + SKEW_MS });
    return Buffer.from(event);
  }

  async append(): Promise<void> {
    if (Date.now() >= this.#periodEnd) {
      this.#periodEnd = Date.now() + PERIOD_MS;
      const dueAt = this.#periodEnd + APPEND_MS_MAX + LIFETIME_MS + SKEW_MS;
      this.#periods.push({ event: randomEvent(), dueAt });
    }
    const { nodes } = this.#cluster;
    const body = { event: this.#periods.at(-1)!.event, tenant: TENANT };
    await tryRequest(this.#cluster, `${urlOf(nodes[this.#appends++ % nodes.length]!)}/events`, { body });
  }

  get firstDueAt(): number {
    return this.#periods[0]!.dueAt;
  }

  /** The payloads that must be deleted by now. */
  due(): Buffer[] {
    return this.#periods.filter(({ dueAt }) => dueAt <= Date.now()).map(({ event }) => Buffer.from(event));
  }
}
