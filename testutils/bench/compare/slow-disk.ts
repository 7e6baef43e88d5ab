// Appends to the leader of three nodes while it serves a page of 1,000 events from a slow disk.
import assert from 'node:assert/strict';
import { statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { sendAll, withConnections } from '../load.ts';
import { elapsed } from '../machine.ts';
import {
  BULK_CONNECTIONS,
  BULK_EVENTS,
  leaderOf,
  qedPost,
  smallAppend,
  startQedCluster,
  type Qed,
} from '../servers.ts';
import { nextEvents, textOf } from '../workload.ts';
import { alternate, mediansOf, shared, singles, startBuilds, warmUp, type Bench } from './runs.ts';
import { settings } from './settings.ts';

export const SLOW_DISK_ROWS = ['slow-disk', 'elections'] as const;

const SEARCH_EVENTS = 1_000;
/** The distance between the events of a search. */
const STRIDE = 20;
const WARM_UP_RUN = -1;
/** Lets an election that a stall has caused reach the metrics. */
const ELECTION_MS = 300;

interface Cluster {
  readonly nodes: readonly Qed[];
  readonly delayedReads: () => number;
}

export async function compareSlowDisks({ processes, directory, row }: Bench): Promise<void> {
  const measure = shared(async () => {
    const builds = await startBuilds(async (name, options): Promise<Cluster> => {
      const env = {
        NODE_OPTIONS: `--import ${new URL('delay-reads.js', import.meta.url).href}`,
        DELAYED_READS: join(directory, `${name}.reads`),
      };
      const nodes = await startQedCluster(processes, join(directory, name), { ...options, env });
      await sendAll(await leaderOf(nodes), BULK_CONNECTIONS, fillRequests());
      await warmUpReads(await leaderOf(nodes));
      writeFileSync(env.DELAYED_READS, '');
      return { nodes, delayedReads: () => statSync(env.DELAYED_READS).size };
    });
    await warmUp(builds, async ({ nodes }) => singles(await leaderOf(nodes), 4)(settings.warmup));
    return alternate(builds, appendDuringSearch);
  });
  await row('slow-disk', async () => mediansOf(await measure(), 'longestMs'));
  await row('elections', async () =>
    Object.entries(await measure()).map(([name, runs]) => ({
      name,
      value: runs?.reduce((sum, { elections }) => sum + elections, 0),
    })),
  );
}

/** Each run has its own part of the log, so that it finds no block that another has cached. */
function* fillRequests(): Generator<Buffer> {
  for (let run = WARM_UP_RUN; run < settings.runs; run++)
    for (let count = 0; count < SEARCH_EVENTS * STRIDE; count += BULK_EVENTS) {
      const events = nextEvents(BULK_EVENTS).map((event, at) => ({
        event: textOf(event),
        labels: [`run-${run}:${at % STRIDE}`],
      }));
      yield qedPost('/events/bulk', JSON.stringify({ events }));
    }
}

async function warmUpReads(node: Qed): Promise<void> {
  const pages = Array.from({ length: STRIDE }, (_, at) =>
    node.labelPage(`run-${WARM_UP_RUN}:${at}`, SEARCH_EVENTS),
  );
  await sendAll(node, 1, pages.values());
}

async function appendDuringSearch({ nodes, delayedReads }: Cluster, run: number) {
  const term = async () => Math.max(...(await Promise.all(nodes.map((node) => node.metric('qed_term')))));
  const leader = await leaderOf(nodes);
  const before = { term: await term(), reads: delayedReads() };
  let longestMs = 0;
  await withConnections(leader, 2, async ([reader, writer]) => {
    const search = { isDone: false };
    async function append(): Promise<void> {
      while (!search.isDone)
        longestMs = Math.max(longestMs, await elapsed(() => writer!.send(smallAppend())));
    }
    const request = leader.labelPage(`run-${run}:0`, SEARCH_EVENTS);
    await Promise.all([append(), reader!.send(request).finally(() => (search.isDone = true))]);
  });
  assert(delayedReads() > before.reads, 'the search did not read from the slow disk');
  await sleep(ELECTION_MS);
  return { longestMs, elections: (await term()) - before.term };
}
