// The rows that read from one node. They share a growing log, because filling it takes long.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Client } from '../../../src/client/index.ts';
import { drain, repeatFor, sendFor } from '../load.ts';
import { elapsed, measure } from '../machine.ts';
import { clientOf, countVerified } from '../sdk.ts';
import { assertFullPage, PAGE_EVENTS, startQed, type Qed, type Store } from '../servers.ts';
import { COMMON_LABELS, Dataset, SCANNED_EVENTS } from './dataset.ts';
import { type AuditTable } from './postgres.ts';
import { type Figure } from './results.ts';
import {
  alternate,
  alternateWarm,
  available,
  compareRates,
  mapSides,
  medians,
  mediansOf,
  shared,
  singles,
  startBuilds,
  warmUp,
  warmUpLoads,
  type Bench,
  type Load,
  type Sides,
} from './runs.ts';
import { settings } from './settings.ts';

export const QUERY_ROWS = [
  'audit',
  'search',
  'search-memory',
  'pages',
  'pages-sdk',
  'pages-warm',
  'count',
  'writer',
  'disk',
] as const;

const READERS = 4;
const WARM_TENANTS = 50;
const EMAIL = 'member77@example.com';

export async function compareQueries(bench: Bench, table?: AuditTable): Promise<void> {
  const { processes, directory, row } = bench;
  const builds = await startBuilds((name, options) =>
    startQed(processes, join(directory, name), [], options),
  );
  const { qed, baseline } = builds;
  const clients = { qed: await clientOf(qed), baseline: baseline && (await clientOf(baseline)) };
  const postgres = table?.name ?? 'PostgreSQL';
  const stores: Sides<Qed | AuditTable> = { ...builds, [postgres]: table };
  const dataset = new Dataset(available(stores), join(directory, 'events.ndjson'));

  await row('audit', () => compareAudits(builds, dataset));
  const search = shared(() => searchBesideJq(bench, qed, dataset));
  await row('search', async () => mediansOf(await search(), 'rate'));
  await row('search-memory', async () => mediansOf({ qed: (await search())['qed'] }, 'megabytes'));

  const fill = shared(async () => {
    await dataset.growTo(settings.events);
    for (const store of available(stores)) {
      assert((await store.size()) >= dataset.size, 'events are missing');
      await assertFullPage(store);
    }
    await warmUpLoads(mapSides(clients, earlyPages));
  });
  const filledRow: Bench['row'] = (id, compare) => row(id, () => fill().then(compare));
  await filledRow('pages', () => compareColdPages(stores, dataset));
  await filledRow('pages-sdk', () => compareVerifiedPages(clients, dataset));
  await filledRow('pages-warm', () => compareRates(mapSides(stores, warmPages)));
  await filledRow('count', () => compareCounts(clients, dataset));
  await filledRow('writer', () => compareRates({ qed: besideReaders(qed), 'qed alone': singles(qed, 1) }));
  await filledRow('disk', () =>
    Promise.all(
      Object.entries(stores).map(async ([name, store]) => ({
        name,
        value: store && (await bytesPerEvent(store)),
      })),
    ),
  );
}

async function compareAudits(builds: Sides<Qed>, dataset: Dataset): Promise<Figure[]> {
  await dataset.growTo(Math.ceil(SCANNED_EVENTS / 2));
  const samples = await alternateWarm(builds, async ({ run, url, vkey }) => {
    const { rate } = await measure(run(['audit', url, '--vkey', vkey]), dataset.size);
    return { rate: 1_000 * rate };
  });
  return mediansOf(samples, 'rate');
}

async function searchBesideJq({ processes, directory }: Bench, qed: Qed, dataset: Dataset) {
  await dataset.growTo(SCANNED_EVENTS);
  const matches = readFileSync(dataset.ndjson, 'latin1').split(`"${EMAIL}"`).length - 1;
  const flags = ['--endpoint', qed.url, '--trust', qed.vkey, '--heads', join(directory, 'heads')];
  const filter = `reduce (inputs | select(.actor.email == "${EMAIL}")) as $_ (0; . + 1)`;
  const jq = () => processes.start(['-n', filter, dataset.ndjson], { executable: 'jq' });
  const sides = {
    qed: () => qed.run(['search', `actor.email:${EMAIL}`, '--count', ...flags]),
    jq: spawnSync('jq', ['--version']).error ? undefined : jq,
  };
  return alternateWarm(sides, async (start) => {
    const { rate, peak, stdout } = await measure(start(), dataset.size);
    assert.equal(Number(stdout), matches);
    return { rate: 1_000 * rate, megabytes: peak / 1e6 };
  });
}

/** Reads other labels and events than the cold pages do. */
function earlyPages(client: Client): Load {
  let count = 0;
  const read = () =>
    countVerified(
      client.findByLabel(`target:res_${1 + (count++ % 1_000)}`, {
        to: SCANNED_EVENTS - 1,
        limit: PAGE_EVENTS,
      }),
    );
  return (seconds) => repeatFor(seconds, Array(READERS).fill(read));
}

async function compareColdPages(stores: Sides<Store>, dataset: Dataset): Promise<Figure[]> {
  // A run is short, and a new PostgreSQL connection is slow at first, so connections stay open.
  const sides = mapSides(stores, (store) => ({
    store,
    open: shared(() => Promise.all(Array.from({ length: READERS }, store.open))),
  }));
  await warmUp(sides, async ({ store, open }) => {
    const readers = (await open()).map(
      ({ send }) =>
        () =>
          send(store.page('org_1')),
    );
    return repeatFor(settings.warmup, readers);
  });
  const samples = await alternate(sides, async ({ store, open }, run) => {
    const requests = dataset.coldValues('tenant', run).map(store.page);
    const readers = (await open()).map(({ send }) => send);
    return requests.length / (await drain(requests.values(), readers));
  });
  for (const { open } of available(sides)) for (const { close } of await open()) close();
  return medians(samples);
}

/** Reads actors, because `compareColdPages` uses up the tenants. */
async function compareVerifiedPages(clients: Sides<Client>, dataset: Dataset): Promise<Figure[]> {
  const samples = await alternate(clients, async (client, run) => {
    async function read(actor: string): Promise<void> {
      assert.equal(
        await countVerified(client.findByLabel(`actor:${actor}`, { limit: PAGE_EVENTS })),
        PAGE_EVENTS,
      );
    }
    const actors = dataset.coldValues('actor', run);
    return actors.length / (await drain(actors.values(), Array(READERS).fill(read)));
  });
  return medians(samples);
}

async function compareCounts(clients: Sides<Client>, dataset: Dataset): Promise<Figure[]> {
  const samples = await alternateWarm(clients, async (client) => {
    const found = client.findByLabel(
      COMMON_LABELS.map((label) => [label]),
      { limit: 0 },
    );
    const ms = await elapsed(() => countVerified(found));
    assert.equal(found.count, dataset.commonEvents);
    return { rate: 1_000 / ms };
  });
  return mediansOf(samples, 'rate');
}

function warmPages(store: Store, readers = READERS): Load {
  let count = 0;
  return (seconds) =>
    sendFor(store, readers, seconds, () => store.page(`org_${1 + (count++ % WARM_TENANTS)}`));
}

function besideReaders(store: Store): Load {
  return async (seconds) =>
    (await Promise.all([singles(store, 1)(seconds), warmPages(store, 8)(seconds)]))[0];
}

/** Stops qed, so that it has written everything. */
async function bytesPerEvent(store: Qed | AuditTable): Promise<number> {
  const size = await store.size();
  if ('stop' in store) await store.stop('SIGTERM');
  return store.diskBytes() / size;
}
