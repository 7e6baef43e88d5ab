// The load of the soak: writers, readers, erasures, and clients that keep coming and going.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient, type Client } from '../../../src/client/index-node.ts';
import { nodeTransport } from '../../../src/client/transport/transport-node.ts';
import { eventAt, type TenantEvent } from '../../bench/growth/events.ts';
import { API_KEY, qedPost, type Qed } from '../../bench/servers.ts';
import { type Random } from '../../fixtures/random.ts';

const BULK_EVENTS = 800;
const PAGE_EVENTS = 50;
const FOLLOW_MS = 1_500;

export interface Tally {
  readonly name: string;
  readonly succeeded: number;
  readonly errors: readonly string[];
}

interface Activity {
  readonly name: string;
  readonly everyMs: number;
  readonly run: () => Promise<unknown>;
}

/** Repeats each activity at its own pace, until the signal aborts. */
export async function runLoad(nodes: readonly Qed[], random: Random, signal: AbortSignal): Promise<Tally[]> {
  const options = { endpoints: nodes.map(({ url }) => url), trust: nodes[0]!.vkey, apiKey: API_KEY };
  const client = createClient(options);
  let generated = 0;
  const nextEvent = (): TenantEvent => eventAt(generated++);
  const earlierEvent = (): TenantEvent => eventAt(random.below(generated));

  async function appendOne(): Promise<void> {
    const { text, tenant } = nextEvent();
    await client.add(text, { tenant });
  }

  async function appendMany(): Promise<void> {
    const events = Array.from({ length: BULK_EVENTS }, nextEvent);
    const texts = events.map(({ text }) => text);
    await client.addBulk(texts, { tenants: events.map(({ tenant }) => tenant) });
  }

  async function prove(): Promise<void> {
    const { text, tenant } = earlierEvent();
    await client.membership(text, { tenant });
  }

  /** Reads as a new viewer does: with a new token, over new connections. */
  async function asViewer(read: (viewer: Client) => Promise<void>): Promise<void> {
    const { token } = await client.createViewerToken({ tenant: earlierEvent().tenant, ttlSeconds: 60 });
    const { transport, close } = nodeTransport();
    await read(createClient({ ...options, apiKey: token, transport })).finally(close);
  }

  const readPage = (viewer: Client) => drain(viewer.search('', { order: 'desc', limit: PAGE_EVENTS }));

  /** Leaves while the node holds a request open. */
  const follow = (viewer: Client) =>
    drain(viewer.search('', { signal: AbortSignal.timeout(FOLLOW_MS) }).follow());

  const count = () => client.quickSearch('viewed', { tenant: earlierEvent().tenant }).stats();

  async function abandonRequest(): Promise<void> {
    const socket = connect(Number(new URL(nodes[random.below(nodes.length)]!.url).port), '127.0.0.1');
    await once(socket, 'connect');
    const request = qedPost('/proofs/membership', '{"event":"abandoned"}');
    socket.write(request.subarray(0, 1 + random.below(request.length)));
    await sleep(20);
    socket.resetAndDestroy();
  }

  async function erase(): Promise<void> {
    const { text, tenant } = earlierEvent();
    const { actor, context } = JSON.parse(text) as { actor: { id: string }; context: { requestId: string } };
    const preview = await client.previewErasure(`actor:${actor.id} ${context.requestId}`, { tenant });
    await preview.run({ reason: 'soak' });
  }

  await appendMany();
  const activities: Activity[] = [
    // Steady appends make the log publish a snapshot every second.
    { name: 'single appends', everyMs: 330, run: appendOne },
    { name: 'bulk appends', everyMs: 10_000, run: appendMany },
    { name: 'membership proofs', everyMs: 200, run: prove },
    { name: 'pages of new viewers', everyMs: 1_000, run: () => asViewer(readPage) },
    { name: 'viewers that follow and leave', everyMs: 3_000, run: () => asViewer(follow) },
    { name: 'quick counts', everyMs: 5_000, run: count },
    { name: 'abandoned requests', everyMs: 200, run: abandonRequest },
    { name: 'erasures', everyMs: 30_000, run: erase },
  ];
  return Promise.all(activities.map((activity) => repeat(activity, signal)));
}

async function drain(events: AsyncIterable<{ readonly verified: boolean }>): Promise<void> {
  for await (const { verified } of events) assert(verified, 'every event is verified');
}

async function repeat({ name, everyMs, run }: Activity, signal: AbortSignal): Promise<Tally> {
  let succeeded = 0;
  const errors: string[] = [];
  while (!signal.aborted) {
    const pause = sleep(everyMs, undefined, { signal }).catch(() => undefined);
    try {
      await run();
      succeeded++;
    } catch (error) {
      if (errors.push(String(error)) === 1) console.log(`${name}: ${String(error)}`);
    }
    await pause;
  }
  return { name, succeeded, errors };
}
