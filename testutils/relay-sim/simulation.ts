// Relays with different API keys deliver one outbox, while their requests and their own steps are
// delayed without bound. The seed chooses the faults and their order; the nodes run in real time.
import assert from 'node:assert/strict';
import { sleep } from '../../src/core/base/sleep.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { deliverBatch, type BatchResult } from '../../src/delivery/relay/delivery.ts';
import { createLogClient, type LogClient } from '../../src/delivery/relay/log-client.ts';
import { type Outbox } from '../../src/delivery/relay/outbox.ts';
import { memoryOutbox } from '../fakes/memory-outbox.ts';
import { type Random } from '../fixtures/random.ts';
import { until } from '../fixtures/wait-until.ts';
import { API_KEYS, ENDPOINT, NODES, type SimulatedLog } from './simulated-log.ts';

const TENANTS = ['acme', 'globex'];
const FAULTS = [
  'none',
  'delayed request',
  'lost response',
  'pause after lookup',
  'pause before removal',
  'crash',
] as const;
type Fault = (typeof FAULTS)[number];

/** What a proxy returns when it gives up. */
const NO_RESPONSE = { status: 500, headers: {}, bytes: new Uint8Array() };

export class Simulation {
  /** The actions of each tenant's committed rows. */
  readonly committed = new Map<string, string[]>(TENANTS.map((tenant) => [tenant, []]));
  readonly #log: SimulatedLog;
  readonly #random: Random;
  readonly #outbox = memoryOutbox();
  /** Each callback lets a delayed request arrive, or a paused relay finish its batch. */
  readonly #delayed: (() => Promise<unknown>)[] = [];
  /** The standby has every committed row, but nothing that relays did after the last commit. */
  #promoteStandby = this.#outbox.backUp();

  constructor(log: SimulatedLog, random: Random) {
    this.#log = log;
    this.#random = random;
    log.onAppend = () => {
      if (random.chance(0.15)) log.refill();
    };
  }

  async run(rounds: number): Promise<void> {
    const random = this.#random;
    for (let round = 0; round < rounds; round++) {
      if (random.chance(0.7)) this.#commit();
      await Promise.all([
        this.#deliver(random.pick(FAULTS)),
        random.chance(0.7) && this.#deliver(random.pick(FAULTS), true),
        random.chance(0.3) && this.#deliver('none', random.chance(0.5)),
      ]);
      if (random.chance(0.6)) this.#outbox.makeDue();
      if (random.chance(0.2)) this.#failOver();
      const released = random.chance(0.3) ? this.#release(2) : undefined;
      await Promise.all([released, random.chance(0.15) ? this.#log.changeLeader() : undefined]);
    }
  }

  /** Unmarks the rows of failed requests, so that one ordinary claim sees all rows. */
  async endRetries(): Promise<void> {
    this.#outbox.makeDue();
    const rows = await this.#outbox.claim({ leaseMs: 0, tenant: undefined, isRetry: true });
    await this.#outbox.postpone(
      rows.map((row) => ({ row, delayMs: 0, position: undefined, error: undefined })),
    );
  }

  /** Delivers without faults, until the log has every row. */
  async catchUp(): Promise<void> {
    await until('no row is waiting', async () => {
      this.#outbox.makeDue();
      this.#log.refill();
      await this.#deliver('none', true);
      const batch = await this.#deliver('none');
      return batch !== 'paused' && !batch.failure && (await this.#outbox.backlog()).waiting === 0;
    });
  }

  /** Empties the outbox without faults. Only then does all that is still delayed arrive. */
  async finish(): Promise<void> {
    this.#log.archivedSize = Infinity;
    await this.catchUp();
    assert.equal((await this.#outbox.backlog()).retained, 0);
    await this.#log.passIdempotencyWindow();
    await this.#release(this.#delayed.length);
  }

  #commit(): void {
    const tenant = this.#random.pick(TENANTS);
    const actions = this.committed.get(tenant)!;
    const added = Array.from(
      { length: 1 + this.#random.below(8) },
      (_, at) => `action.${actions.length + at}`,
    );
    actions.push(...added);
    this.#outbox.commit(tenant, ...added);
    this.#promoteStandby = this.#outbox.backUp();
  }

  #failOver(): void {
    this.#promoteStandby();
    this.#promoteStandby = this.#outbox.backUp();
  }

  /** Concurrently, so that rival requests can share a record. */
  async #release(count: number): Promise<void> {
    const takeOne = () => this.#delayed.splice(this.#random.below(this.#delayed.length), 1);
    await Promise.all(
      Array.from({ length: count }, takeOne)
        .flat()
        .map((resume) => resume()),
    );
  }

  /** Runs one batch of a new relay, until it ends or is paused. */
  #deliver(fault: Fault, isRetry = false): Promise<BatchResult | 'paused'> {
    return new Promise((resolve, reject) => {
      const pause = () =>
        new Promise<void>((resume) => {
          this.#delayed.push(() => {
            resume();
            return batch;
          });
          resolve('paused');
        });
      const client = this.#connect(fault);
      const lookUp: LogClient['lookUp'] = async (rows) => {
        const found = await client.lookUp(rows);
        if (fault === 'pause after lookup') await pause();
        return found;
      };
      // A slow batch removes rows several times, but is resumed only once.
      let paused: Promise<void> | undefined;
      const remove: Outbox['remove'] = async (rows) => {
        if (fault === 'pause before removal') await (paused ??= pause());
        await this.#outbox.remove(rows);
      };
      // A relay that crashes after its appends leaves its rows leased.
      const lost = () => Promise.resolve();
      const settle = fault === 'crash' ? { remove: lost, postpone: lost } : { remove };
      const batch = deliverBatch({ ...this.#outbox, ...settle }, { ...client, lookUp }, { isRetry });
      batch.then(resolve, reject);
    });
  }

  #connect(fault: Fault): LogClient {
    const log = this.#log;
    const send = log.transportTo(this.#random.below(NODES));
    const transport: Transport = async (...request) => {
      const isAppend = request[1].includes('/events');
      if (isAppend && fault === 'delayed request') {
        this.#delayed.push(() => send(...request));
        return NO_RESPONSE;
      }
      await sleep(this.#random.below(10));
      const response = await send(...request);
      return isAppend && fault === 'lost response' ? NO_RESPONSE : response;
    };
    const apiKey = this.#random.pick(API_KEYS);
    const connection = { endpoints: [ENDPOINT], apiKey, discover: false, transport, now: log.now };
    return {
      ...createLogClient(connection, log.trust),
      archivedSize: () => Promise.resolve(log.archivedSize),
    };
  }
}
