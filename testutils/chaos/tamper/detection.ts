// Runs agent processes against a malicious server. For each attack, reports the alerts raised and
// what the evidence proves to a third party that has only the vkey.
//
//   npm run chaos tamper                           all attacks, as a table
//   npm run chaos tamper -- omission rewritten     selected attacks
//   npm run chaos tamper -- failover               an honest cluster under load
//   npm run chaos tamper -- serve omission 8800    only the malicious server
//
// With `serve`, the attack starts after twenty seconds.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { z } from 'zod';
import { verifyEvidence, type CheckedEvidence } from '../../../src/core/verify/evidence/verify.ts';
import { parseVkey } from '../../../src/core/crypto/vkey.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { waitForResponse, withProcesses, type Processes } from '../../e2e/harness/processes.ts';
import { NATIVE } from '../../fixtures/signed-log.ts';
import { freePort } from '../../fixtures/temp.ts';
import { until } from '../../fixtures/wait-until.ts';
import { expected, type Role } from './expected-alerts.ts';
import { failover, falseAlarms } from './failover.ts';
import { startMaliciousServer, serverAttacks, type ServerAttack } from './malicious-server.ts';
import { fetchAlerts, type ReceivedAlert } from './received-alerts.ts';

export interface Outcome {
  /** Alerts raised before the attack started. */
  readonly early: readonly ReceivedAlert[];
  readonly alerts: readonly ReceivedAlert[];
  /** What each evidence file proves. */
  readonly evidence: readonly CheckedEvidence[];
}

const status = z.looseObject({ verified: z.looseObject({ version: z.int().nullable() }) });

/** How long to wait for false positives, with or without an attack. */
const QUIET_MS = 6_000;
const DEADLINE_MS = 45_000;

/**
 * Lets the agents verify an honest log, starts the attack, and waits for the expected alerts. They
 * go to the store at the address `store`, or else to a temporary one.
 */
export async function runAttack(attack: ServerAttack | 'nothing', store?: string): Promise<Outcome> {
  const server = await startMaliciousServer();
  try {
    return await withProcesses((processes, directory) => watch(attack, server, processes, directory, store));
  } finally {
    await server.close();
  }
}

async function watch(
  attack: ServerAttack | 'nothing',
  server: Awaited<ReturnType<typeof startMaliciousServer>>,
  processes: Processes,
  directory: string,
  givenStore: string | undefined,
): Promise<Outcome> {
  const ports = new Set<number>();
  while (ports.size < 6) ports.add(await freePort());
  const [ownStore, storeMetrics, auditor, auditorMetrics, monitor, monitorMetrics] = Array.from(
    ports,
    (port) => `127.0.0.1:${port}`,
  );
  const store = givenStore ?? ownStore!;
  if (store === ownStore)
    processes.start(`notifierstore --http-addr ${store} --metrics-addr ${storeMetrics}`);
  const agent = `agent --alertsUrls http://${store}`;
  const common = (role: Role): string =>
    `-k my-key --vkey ${server.vkey} --node ${role}0 -l error --state-dir ${join(directory, role)}`;
  processes.start(`${agent} auditor ${common('auditor')} --bind ${auditor} --join ${auditor}
      --qedUrls ${server.url} --probe-interval 0.2 --metrics-addr ${auditorMetrics}`);
  processes.start(`${agent} monitor ${common('monitor')} --bind ${monitor} --join ${auditor}
      --endpoints ${server.url} --every 0.5 --max-outage 3 --max-lag 5 --metrics-addr ${monitorMetrics}`);
  const version = server.shown.log.balloon.size - 1;
  const hasVerified = (json: unknown): boolean => status.safeParse(json).data?.verified.version === version;
  await waitForResponse(`http://${store}/alert`);
  for (const address of [auditorMetrics, monitorMetrics])
    await waitForResponse(`http://${address}/status`, hasVerified);

  const raised = (): Promise<ReceivedAlert[]> => fetchAlerts(store);
  const early = await raised();
  if (attack === 'nothing') await wait(QUIET_MS);
  else {
    serverAttacks[attack](server.shown);
    const { by, kind } = expected[attack];
    const isDetected = async (): Promise<boolean> => {
      const found = await raised();
      return by.every((role) => found.some((one) => one.by === role && one.kind === kind));
    };
    await until(`${attack} is noticed`, isDetected, DEADLINE_MS);
  }
  return { early, alerts: await raised(), evidence: verifyEvidenceFiles(directory, server.vkey) };
}

/** Verifies the evidence offline, using only the files and the vkey. */
function verifyEvidenceFiles(directory: string, vkey: string): CheckedEvidence[] {
  return (['auditor', 'monitor'] as const).flatMap((role) => {
    const folder = join(directory, role, 'evidence');
    return namesIn(folder).flatMap((name) => {
      const json: unknown = JSON.parse(readFileSync(join(folder, name), 'utf8'));
      try {
        return [verifyEvidence(json, { log: parseVkey(vkey) }, NATIVE)];
      } catch (error) {
        // Agents also save diagnostic responses, which are not evidence.
        if (error instanceof QedError && error.code === 'proof-malformed') return [];
        throw error;
      }
    });
  });
}

function namesIn(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch {
    return [];
  }
}

/** Describes what is wrong with an outcome. Empty if everything is right. */
export function faultsOf(attack: ServerAttack | 'nothing', { early, alerts, evidence }: Outcome): string[] {
  const { kind, by, proof } = expected[attack];
  const faults = by
    .filter((role) => !alerts.some((one) => one.by === role && one.kind === kind))
    .map((role) => `the ${role} did not raise ${kind}`);
  if (early.length > 0 || (attack === 'nothing' && alerts.length > 0))
    faults.push('an honest log raised an alert');
  if (kind !== 'tampering' && alerts.some((one) => one.kind === 'tampering'))
    faults.push('tampering was reported without proof');
  const isConvicted = evidence.some(({ conclusive }) => conclusive);
  if (proof !== undefined && isConvicted !== proof)
    faults.push(`the evidence ${isConvicted ? 'convicts' : 'does not convict'} the log`);
  return faults;
}

async function runLab(attacks: readonly (ServerAttack | 'nothing')[]): Promise<boolean> {
  let isGood = true;
  for (const attack of attacks) {
    const from = performance.now();
    const outcome = await runAttack(attack);
    const faults = faultsOf(attack, outcome);
    isGood &&= faults.length === 0;
    console.log(
      `\n${attack}: ${faults.length === 0 ? 'as expected' : faults.join('; ')} (${Math.round(performance.now() - from)} ms)`,
    );
    for (const { by, kind, code = '', message } of outcome.alerts)
      console.log(`  ${by}: ${kind} ${code}: ${message}`);
    for (const { kind, conclusive } of outcome.evidence)
      console.log(`  evidence: ${kind}, ${conclusive ? 'proven' : 'not proven'}`);
  }
  return isGood;
}

function isAttack(name: string): name is ServerAttack | 'nothing' {
  return Object.hasOwn(expected, name);
}

async function runFailover(): Promise<void> {
  const outcome = await failover();
  const { events, verified, alerts } = outcome;
  console.log(`${events} events acknowledged; the agents have verified version ${verified}`);
  for (const { by, kind, code = '', message } of alerts) console.log(`  ${by}: ${kind} ${code}: ${message}`);
  const wrong = falseAlarms(outcome);
  console.log(wrong.length === 0 ? 'no false alarm' : `${wrong.length} false alarms`);
  if (wrong.length > 0) process.exitCode = 1;
}

async function serve(attack: string, port: number): Promise<void> {
  const server = await startMaliciousServer(port);
  console.log(`${server.url}, vkey ${server.vkey}: honest for twenty seconds`);
  await wait(20_000);
  if (isAttack(attack) && attack !== 'nothing') serverAttacks[attack](server.shown);
  console.log(`from now on: ${attack}`);
}

async function main(): Promise<void> {
  const [first, ...rest] = process.argv.slice(2);
  if (first === 'serve') await serve(rest[0] ?? 'nothing', Number(rest[1] ?? 8800));
  else if (first === 'failover') await runFailover();
  else {
    const wanted = [first, ...rest].filter((name) => name !== undefined);
    const attacks = (wanted.length > 0 ? wanted : Object.keys(expected)).filter(isAttack);
    process.exitCode = (await runLab(attacks)) ? 0 : 1;
  }
}

if (process.argv[1] === import.meta.filename) void main();
