// Fills a demonstration log: three days of history, and then new events as time passes.
import { sleep } from '../../src/core/base/sleep.ts';
import { concat, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { issueKey } from '../../src/server/administration/credentials/service.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { setRetention } from '../../src/server/administration/retention/service.ts';
import { type Node } from '../../src/server/runtime/node.ts';
import { RELEASED } from '../../src/server/runtime/safety/clock-skew.ts';
import { type Scope } from '../../src/core/protocol/system-events/log-view.ts';
import { rulesEvent } from '../../src/core/protocol/system-events/label-rules.ts';
import { randomSeed } from '../../src/server/state/request.ts';
import { FORGOTTEN } from './application.ts';
import { DEMO_TENANTS, demoTrail, type DemoEvent } from './events.ts';

const HOUR_MS = 3_600_000;
const HISTORY_MS = 72 * HOUR_MS;
/** Each append waits for the disk and delays the link, so the history is logged in few batches. */
const BATCH_MS = 12 * HOUR_MS;
const EVENTS_PER_HOUR = { night: 3, peak: 24 };
const READY_POLL_MS = 10;
const LIVE_INTERVAL_MS = 2_000;
/** This user's events in the first tenant are erased, and no further ones are generated. */
const ERASED = { tenant: DEMO_TENANTS[0], id: FORGOTTEN.id };
const ADMIN = 'operator';
const WRITER = 'backend';

type TenantEvent = { readonly tenant: string; readonly event: DemoEvent };

/** Replaces the node's clock while `time` is defined, because the log dates the events. */
export interface SimulatedClock {
  time: number | undefined;
}

export const historyStart = (): number => Math.max(RELEASED, Date.now() - HISTORY_MS);

/** Advances the clock to the present. Returns the key of an administrator. */
export async function appendHistory(node: Node, clock: SimulatedClock, signal: AbortSignal): Promise<string> {
  const create = async (name: string, scope: Scope, writer = ADMIN) =>
    (await issueKey(node, { action: 'create', name, scopes: [scope] }, writer)).key;
  // A node accepts no appends until its witness has responded.
  while (!node.health.status().isReady && !signal.aborted) await sleep(READY_POLL_MS, signal);
  signal.throwIfAborted();
  const key = await create(ADMIN, 'admin', '');
  await create(WRITER, 'append');
  await node.writer.addSystemEvent(
    rulesEvent,
    { rules: PRESETS.audit, tenant: null, salt: randomSeed() },
    ADMIN,
  );
  await setRetention(node, { tenant: DEMO_TENANTS[2], lifetimeMs: 48 * HOUR_MS }, ADMIN);
  const generate = createGenerator(1);
  const erased: number[] = [];
  const end = Date.now();
  for (let from = historyStart(); from < end && !signal.aborted; from += BATCH_MS) {
    clock.time = Math.min(from + BATCH_MS, end);
    const events = eventTimes(from, clock.time).flatMap((time) => generate(time, 1));
    const first = await append(node, events);
    erased.push(...events.flatMap((event, i) => (isErased(event) ? [first + i] : [])));
  }
  clock.time = undefined;
  const ranges = erased.map((version): [number, number] => [version, version]);
  if (ranges.length > 0)
    await eraseEvents(node, { ranges, tenant: ERASED.tenant, reason: 'erasure request DSR-1042' }, ADMIN);
  return key;
}

export async function appendLive(node: Node, signal: AbortSignal): Promise<void> {
  const generate = createGenerator(2);
  while (!signal.aborted) {
    const events = generate(Date.now(), 3).filter((event) => !isErased(event));
    if (events.length > 0) await append(node, events);
    await sleep(LIVE_INTERVAL_MS, signal);
  }
}

/** Activity peaks in the early afternoon. */
function eventTimes(from: number, to: number): number[] {
  const { night, peak } = EVENTS_PER_HOUR;
  const times: number[] = [];
  for (let time = from; time < to;) {
    times.push(time);
    const daylight = Math.sin((Math.PI * (new Date(time).getHours() - 1)) / 24) ** 4;
    const meanGapMs = HOUR_MS / (night + (peak - night) * daylight);
    time += Math.round(2 * Math.random() * meanGapMs);
  }
  return times;
}

/** Half of the events belong to the first tenant. */
function createGenerator(seed: number): (time: number, length: number) => TenantEvent[] {
  const sources = DEMO_TENANTS.map((tenant, i) => ({ tenant, next: demoTrail(10 * seed + i, tenant) }));
  let count = 0;
  return (time, length) =>
    Array.from({ length }, () => {
      const { tenant, next } = sources[[0, 1, 0, 2, 0, 1][count++ % 6]!]!;
      return { tenant, event: next(time) };
    });
}

function isErased({ tenant, event }: TenantEvent): boolean {
  return (
    tenant === ERASED.tenant &&
    [event.actor, event.onBehalfOf, ...event.targets].some((one) => one?.id === ERASED.id)
  );
}

/** Returns the first version. */
async function append(node: Node, events: readonly TenantEvent[]): Promise<number> {
  const payloads = events.map(({ event }) => encodeUtf8(JSON.stringify(event)));
  const { versionFirst } = await node.writer.add({
    key: undefined,
    writer: WRITER,
    eventDigests: concat(...payloads.map((payload) => nativeDigest(payload))),
    events: payloads,
    tenants: events.map(({ tenant }) => tenant),
  });
  return versionFirst;
}
