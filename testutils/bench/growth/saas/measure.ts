// Measures the same small tenant in a small and a large log of the growth benchmark's SaaS. Both
// nodes run at once and take turns, so that a change in the machine's speed affects both.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../../../../cmd/cluster/print-status.ts';
import { type Client } from '../../../../src/client/client.ts';
import { cpuMsOf, elapsed, peakBytesOf, report } from '../../machine.ts';
import { bytesUnder, PAGE_EVENTS, type Qed } from '../../servers.ts';
import { clientAt, untilQuiet, type SaasLog } from './saas-log.ts';
import { NOW, SMALL, SMALL_EVENTS, SMALL_OBJECTS, WORDS, type SmallEvent } from './shape.ts';

const RATIO_MAX = 1.5;
/** A job gets as many rounds as fit into its time, within these bounds. */
const ROUNDS = { min: 3, max: 105, ms: 15_000 };
/** V8 compacts the heap about ten seconds after a process has become idle. */
const IDLE = { settleMs: 20_000, windowMs: 5_000, windows: 7 };

interface Running {
  readonly log: SaasLog;
  readonly qed: Qed;
  readonly client: Client;
}

interface Job {
  readonly description: string;
  /** Asks one question, and checks the answer. The object and the word change with the round. */
  readonly run: (client: Client, round: number) => Promise<void>;
}

const { tenant } = SMALL;
const LIVE = SMALL_EVENTS.filter(({ isExpired }) => !isExpired);

/** Ignores the order, because the requests of a step can overtake each other. */
async function checkMatches(
  matches: AsyncIterable<{ readonly text: string | undefined }>,
  expected: readonly SmallEvent[],
): Promise<void> {
  const texts: string[] = [];
  for await (const { text } of matches) if (text !== undefined) texts.push(text);
  assert.deepEqual(texts.sort(), expected.map(({ text }) => text).sort());
}

type Question = (round: number) => { readonly query: string; readonly expected: readonly SmallEvent[] };

const history: Question = (round) => {
  const object = SMALL_OBJECTS[round % SMALL_OBJECTS.length]!;
  return { query: `targets.id="${object}"`, expected: LIVE.filter((event) => event.object === object) };
};

const wordSearch: Question = (round) => {
  const word = WORDS[round % WORDS.length]!;
  return { query: word, expected: LIVE.filter((event) => event.word === word) };
};

const firstPage: Question = () => ({ query: '', expected: LIVE.slice(-PAGE_EVENTS) });

const verified = (description: string, question: Question): Job => ({
  description: `${description}, verified`,
  async run(client, round) {
    const { query, expected } = question(round);
    const search = client.search(query, { tenant, limit: PAGE_EVENTS });
    await checkMatches(search, expected);
    assert(search.status.verified, search.status.summary);
  },
});

const quick = (description: string, question: Question): Job => ({
  description: `${description}, quick`,
  async run(client, round) {
    const { query, expected } = question(round);
    await checkMatches(client.quickSearch(query, { tenant, limit: PAGE_EVENTS }), expected);
  },
});

const JOBS: Readonly<Record<string, readonly Job[]>> = {
  page: [verified('first page', firstPage), quick('first page', firstPage)],
  history: [verified("an object's history", history), quick("an object's history", history)],
  word: [verified('word search', wordSearch), quick('word search', wordSearch)],
  erasure: [
    {
      description: "an erasure's preview",
      async run(client) {
        const { erasable } = await client.previewErasure('*', { tenant });
        // An erasure covers expired events too, because their payloads may still be on a disk.
        assert.equal(erasable, SMALL_EVENTS.length);
      },
    },
  ],
};

export const JOB_NAMES = ['idle', ...Object.keys(JOBS)];

export async function measure(logs: readonly SaasLog[], jobs: readonly string[]): Promise<void> {
  const nodes = await Promise.all(logs.map(startSettled));
  console.log(`each line: ${logs.map(({ size }) => `at ${size} events`).join(', ')}`);
  // The idle nodes come first, before any job has left garbage or threads behind.
  if (jobs.includes('idle')) await measureIdle(nodes);
  for (const job of jobs.flatMap((name) => JOBS[name] ?? [])) await measureJob(nodes, job);
  for (const node of nodes) await reportResources(node);
  await Promise.all(nodes.map(({ qed }) => qed.stop('SIGTERM')));
}

/** Another build may first have work to do, such as building columns of a new format. */
async function startSettled(log: SaasLog): Promise<Running> {
  assert(log.progress.isArchived, `the log in ${log.root} is not fully grown: run with --only grow`);
  const qed = await log.start(NOW, { hasArchive: true });
  const client = await clientAt(qed, NOW);
  await untilQuiet(log, qed, 'the node has settled', () => Promise.resolve(true));
  return { log, qed, client };
}

function reportRatio(description: string, samples: readonly (readonly number[])[]): void {
  const medians = samples.map((one) => median(one));
  const ratio = medians.at(-1)! / medians[0]!;
  const figures = medians.map((value) => value.toFixed(1)).join(', ');
  report(`${description}: ${figures}; ${ratio.toFixed(2)} ×`, `at most ${RATIO_MAX} ×`, ratio <= RATIO_MAX);
}

/** A node scrubs a segment at most once an hour at these sizes, and saves when it has. */
async function measureIdle(nodes: readonly Running[]): Promise<void> {
  const scrubbed = () =>
    nodes.map(({ log }) => readFileSync(join(log.root, 'log/scrub.json'), 'utf8')).join();
  await sleep(IDLE.settleMs);
  const samples = nodes.map((): number[] => []);
  while (samples[0]!.length < IDLE.windows) {
    const scrubbedBefore = scrubbed();
    const before = nodes.map(({ qed }) => cpuMsOf(qed.pid()));
    const seconds = (await elapsed(() => sleep(IDLE.windowMs))) / 1_000;
    if (scrubbed() !== scrubbedBefore) continue;
    for (const [at, { qed }] of nodes.entries())
      samples[at]!.push((cpuMsOf(qed.pid()) - before[at]!) / seconds);
  }
  reportRatio('idle without scrubbing, ms of CPU per second', samples);
}

async function measureJob(nodes: readonly Running[], { description, run }: Job): Promise<void> {
  const turns = nodes.map((node) => ({ ...node, ms: [] as number[], cpuMs: [] as number[] }));
  const end = performance.now() + ROUNDS.ms;
  let round = 0;
  for (; round < ROUNDS.min || (round < ROUNDS.max && performance.now() < end); round++) {
    for (const { qed, client, ms, cpuMs } of round % 2 === 0 ? turns : turns.toReversed()) {
      const before = cpuMsOf(qed.pid());
      ms.push(await elapsed(() => run(client, round)));
      cpuMs.push(cpuMsOf(qed.pid()) - before);
    }
  }
  console.log(
    `${description}, first of ${round} rounds, ms: ${turns.map(({ ms }) => ms[0]!.toFixed(1)).join(', ')}`,
  );
  reportRatio(
    `${description}, median ms`,
    turns.map(({ ms }) => ms),
  );
  reportRatio(
    `${description}, median ms of the node's CPU`,
    turns.map(({ cpuMs }) => cpuMs),
  );
}

async function reportResources({ log: { size, root, progress }, qed }: Running): Promise<void> {
  const limit = await qed.metric('qed_memory_limit_bytes');
  const mib = (bytes: number) => `${Math.round(bytes / 2 ** 20)} MiB`;
  const peaks = { growing: progress.peakBytes, measuring: peakBytesOf(qed.pid()) ?? NaN };
  for (const [stage, peak] of Object.entries(peaks))
    report(
      `${size} events, peak memory while ${stage}: ${mib(peak)}`,
      `at most ${mib(limit)}`,
      peak <= limit,
    );

  const state = join(root, 'archive/state');
  const snapshotBytes = existsSync(state) ? bytesUnder(state) : 0;
  const parts = {
    'on the node before expiry': progress.bytesBeforeExpiry ?? NaN,
    'on the node': qed.diskBytes(),
    'in the archive without state snapshots': bytesUnder(join(root, 'archive')) - snapshotBytes,
    'in one state snapshot': snapshotBytes,
  };
  for (const [part, bytes] of Object.entries(parts))
    console.log(`${size} events, bytes per event ${part}: ${Math.round(bytes / size)}`);
}
