// `npm run bench bulk -- --baseline ROOT [--events N] [--rounds N]`: bulk appends of the audit
// workload, in this build and in another built checkout. First with given labels, and then with 500
// tenants and label rules. The builds take turns, and each round appends the same events to both.
//
// A turn starts when both nodes are idle. The rate therefore leaves out work that a node defers,
// such as search columns, whereas the CPU time includes it.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, describeMachine, spread, threadSecondsOf, untilIdle } from './machine.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, qedPost, startQed, type Qed } from './servers.ts';
import { appendJsonOf, nextEvents, RULES, tenantJsonOf } from './workload.ts';

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    events: { type: 'string', default: '30000' },
    rounds: { type: 'string', default: '7' },
  },
});
const { baseline, events, rounds } = z
  .object({
    baseline: z.string(),
    events: z.coerce.number().int().positive().multipleOf(BULK_EVENTS),
    rounds: z.coerce.number().int().positive(),
  })
  .parse(values);

const WORKLOADS = [
  { name: 'bulk', jsonOf: appendJsonOf, rules: undefined },
  { name: 'bulk with 500 tenants and rules', jsonOf: tenantJsonOf, rules: RULES },
];

const secondsOf = (qed: Qed) => [cpuSecondsOf(qed.pid()) ?? NaN, threadSecondsOf(qed.pid())];

/** The first round is not counted, because it warms up the code. */
async function compare(nodes: readonly Qed[], { name, jsonOf }: (typeof WORKLOADS)[number]) {
  const nextRound = () =>
    Array.from({ length: events / BULK_EVENTS }, () =>
      qedPost('/events/bulk', `{"events":[${nextEvents(BULK_EVENTS).map(jsonOf).join()}]}`),
    );
  const sides = nodes.map((qed) => ({ qed, rates: [] as number[], warm: secondsOf(qed) }));
  for (let round = 0; round <= rounds; round++) {
    const requests = nextRound();
    for (const side of round % 2 ? sides : sides.toReversed()) {
      const seconds = await sendAll(side.qed, BULK_CONNECTIONS, requests.values());
      await untilIdle(side.qed.pid());
      if (round === 0) side.warm = secondsOf(side.qed);
      else side.rates.push(events / seconds);
    }
  }
  console.log(`${name}, ${rounds} rounds of ${events} events`);
  for (const [i, { qed, rates, warm }] of sides.entries()) {
    assert((await qed.size()) >= (rounds + 1) * events, 'events are missing');
    const [all, main] = secondsOf(qed).map((now, at) =>
      (((now - warm[at]!) * 1e6) / (rounds * events)).toFixed(0),
    );
    const cpu = `${all} µs of CPU per event, ${main} on the main thread`;
    console.log(`  ${i === 0 ? 'this build' : 'baseline  '}  ${spread(rates, 0)} events/s, ${cpu}`);
  }
  const ratios = sides[0]!.rates.map((rate, round) => rate / sides[1]!.rates[round]!);
  console.log(`  ratio       ${spread(ratios, 2)}`);
}

await withProcesses(async (processes, directory) => {
  console.log(`${describeMachine()}; median (minimum to maximum)`);
  for (const [i, workload] of WORKLOADS.entries()) {
    const nodes = await Promise.all(
      [{}, { build: baseline }].map((options, side) =>
        startQed(processes, join(directory, `log-${i}-${side}`), [], options),
      ),
    );
    const { rules } = workload;
    if (rules)
      for (const qed of nodes) await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules }))].values());
    await compare(nodes, workload);
    await processes.killAll();
  }
});
