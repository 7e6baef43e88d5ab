// The built client package with its default options, as an application uses it.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Sdk from '../../src/client/index.ts';
import { API_KEY, type Qed } from './servers.ts';
import { labelsOf, nextEvent, nextEvents, textOf } from './workload.ts';

/** Uses the client package of the same build as the server. */
export async function clientOf(
  { build, url, vkey }: Qed,
  options?: Pick<Sdk.ClientOptions, 'now'>,
): Promise<Sdk.Client> {
  // Resolving by name applies the package's export conditions.
  const entry = createRequire(join(build, 'dist/qed-client/')).resolve('qed-client');
  const { createClient } = (await import(pathToFileURL(entry).href)) as typeof Sdk;
  return createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, ...options });
}

export function add(client: Sdk.Client): Promise<unknown> {
  const event = nextEvent();
  return client.add(textOf(event), { labels: labelsOf(event) });
}

export function addBulk(client: Sdk.Client, count: number): Promise<unknown> {
  const events = nextEvents(count);
  return client.addBulk(events.map(textOf), { labels: events.map(labelsOf) });
}

/** Reads a query to its end, and returns the number of verified payloads. */
export async function countVerified(events: AsyncIterable<Sdk.LoggedEvent>): Promise<number> {
  let count = 0;
  for await (const { verified, payload } of events) if (verified && payload) count++;
  return count;
}
