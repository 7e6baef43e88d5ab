// `npm run bench requests -- --baseline ROOT [--pairs N] [--seconds N]`: small requests,
// in this build and in another built checkout. The runs are paired and alternate their order. Exits
// with 1 if the median ratio misses a target.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { readableText } from '../reference/compact.ts';
import { httpPost, sendFor } from './load.ts';
import { cpuMsOf, describeMachine, report, spread } from './machine.ts';
import { API_KEY, PAGE_EVENTS, startQed, type Qed } from './servers.ts';
import { smallEvent } from './workload.ts';

const WRITERS = 64;
const WARM_UP_PAIRS = 3;
const PAGE = { limit: PAGE_EVENTS, encoding: 'compact' };

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    pairs: { type: 'string', default: '20' },
    seconds: { type: 'string', default: '1' },
  },
});
const { baseline, pairs, seconds } = z
  .object({
    baseline: z.string(),
    pairs: z.coerce.number().int().min(1),
    seconds: z.coerce.number().positive(),
  })
  .parse(values);

interface Side {
  readonly qed: Qed;
  /** A single append with a tenant's API key. */
  readonly append: () => Buffer;
  /** The tenant's first page, with a viewer token. */
  readonly page: () => Buffer;
}

async function prepare(qed: Qed): Promise<Side> {
  async function post(path: string, key: string, body: object): Promise<string> {
    const headers = { 'api-key': key, 'content-type': 'application/json' };
    const response = await fetch(qed.url + path, { method: 'POST', headers, body: JSON.stringify(body) });
    const text = await response.text();
    assert(response.ok, `${path}: ${text}`);
    return text;
  }
  const binding = { name: 'acme', tenant: 'acme', scopes: ['append', 'read'] };
  const { key } = JSON.parse(await post('/keys', API_KEY, binding)) as { key: string };
  const events = Array.from({ length: 1_000 }, () => `user.login ${smallEvent()}`);
  await post('/events/bulk', key, { events });
  const { token } = JSON.parse(await post('/tokens', key, {})) as { token: string };
  const page = readableText(await post('/proofs/label', token, PAGE));
  assert.equal(page.split('user.login').length - 1, PAGE_EVENTS, 'payloads in a page');
  return {
    qed,
    append: () => httpPost('/events', `{"event":"${smallEvent()}"}`, `Api-Key: ${key}\r\n`),
    page: () => httpPost('/proofs/label', JSON.stringify(PAGE), `Api-Key: ${token}\r\n`),
  };
}

/** The CPU time of all the node's threads for one request, in microseconds. */
async function cpuPerRequest(qed: Qed, next: () => Buffer): Promise<number> {
  const before = cpuMsOf(qed.pid());
  let count = 0;
  await sendFor(qed, 1, seconds, () => {
    count += 1;
    return next();
  });
  return (1_000 * (cpuMsOf(qed.pid()) - before)) / count;
}

async function compare(sides: readonly Side[], measure: (side: Side) => Promise<number>) {
  const samples = sides.map((): number[] => []);
  for (let pair = -WARM_UP_PAIRS; pair < pairs; pair++) {
    for (const at of pair % 2 ? [0, 1] : [1, 0]) {
      const sample = await measure(sides[at]!);
      if (pair >= 0) samples[at]!.push(sample);
    }
  }
  const ratios = samples[0]!.map((sample, pair) => sample / samples[1]![pair]!);
  const [own, other] = samples.map((list) => median(list).toFixed(0));
  return { ratio: median(ratios), text: `${own}, baseline ${other}, ratio ${spread(ratios, 2)}` };
}

await withProcesses(async (processes, directory) => {
  const sides: Side[] = [];
  for (const options of [{}, { build: baseline }])
    sides.push(await prepare(await startQed(processes, join(directory, `log-${sides.length}`), [], options)));
  console.log(describeMachine());
  // Pages come first, while both logs have the same size.
  const pages = await compare(sides, ({ qed, page }) => cpuPerRequest(qed, page));
  report(`µs of CPU per viewer's page: ${pages.text}`, 'at most 1.1', pages.ratio <= 1.1);
  const appends = await compare(sides, ({ qed, append }) => cpuPerRequest(qed, append));
  report(`µs of CPU per single append: ${appends.text}`, 'at most 1.1', appends.ratio <= 1.1);
  const rates = await compare(sides, ({ qed, append }) => sendFor(qed, WRITERS, seconds, append));
  report(`appends per second of ${WRITERS} writers: ${rates.text}`, 'at least 0.9', rates.ratio >= 0.9);
});
