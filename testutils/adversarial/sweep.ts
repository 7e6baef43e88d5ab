// Runs a scenario once for each mutation of each of its exchanges, and checks the invariant: the
// result is true of the real log or it is not a success, and no evidence convicts the honest log.
import { existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { verifyEvidence } from '../../src/core/verify/evidence/verify.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { NOW, type Log, type Logs } from './logs.ts';
import { mutationsOf } from './mutations.ts';
import { createProxy, keyOf, routeOf, type Attack, type Exchange, type Mutation } from './proxy.ts';
import { judgeClaim, type Context, type Finding, type Profile, type Scenario } from './scenario.ts';
import { primitives } from './sdk-scenarios.ts';
import { createSelection, type Depth } from './selection.ts';

export interface Environment {
  readonly depth: Depth;
  readonly logs: Logs;
  readonly directory: string;
}

export interface Violation {
  readonly finding: Finding;
  readonly detail: string;
}

export const isRejection = (error: unknown): error is QedError =>
  error instanceof QedError && error.kind !== 'bug';

let runCount = 0;

export function createRun(
  { logs, directory }: Environment,
  scenario: Pick<Scenario, 'log'>,
  profile: Profile,
  attack: Attack = new Map(),
) {
  const id = ++runCount;
  const { network, exchanges } = createProxy(logs.current, attack, NOW);
  const context: Context = {
    log: logs.byName[scenario.log ?? 'open'],
    profile,
    network,
    directory: join(directory, String(id)),
    trustPath: join(directory, `${scenario.log ?? 'open'}.trust`),
    payloads: [1, 2, 3].map((i) => `payment ${id}.${i}`),
    evidence: [],
    streamed: [],
  };
  return { context, exchanges };
}

export function convicts(evidence: unknown, { vkey }: Log): boolean {
  try {
    return verifyEvidence(evidence, { log: parseVkey(vkey) }, primitives).conclusive;
  } catch (error) {
    if (isRejection(error)) return false;
    throw error;
  }
}

async function attempt(environment: Environment, scenario: Scenario, profile: Profile, attack: Attack) {
  const { context, exchanges } = createRun(environment, scenario, profile, attack);
  let error: unknown;
  const claim = await scenario.run(context).catch((thrown: unknown) => void (error = thrown));
  if (existsSync(context.directory)) rmSync(context.directory, { recursive: true });
  const { log, evidence, streamed } = context;

  function judge(): Finding | undefined {
    if (error !== undefined && !isRejection(error)) return 'crash';
    if (evidence.some((one) => convicts(one, log))) return 'false evidence';
    if (!claim && streamed.length === 0) return undefined;
    // Without a maximum age, a replayed state is indistinguishable from a slow network.
    const mayBeStale = profile !== 'fresh' && [...attack.values()].some(({ isReplay }) => isReplay);
    const states = log.states.slice(mayBeStale ? (profile === 'key' ? 0 : 1) : -1);
    const truths = states.map((state) => scenario.truth(state, context));
    if (claim) return judgeClaim(claim, truths);
    const streams = truths.map((truth): unknown[] =>
      'events' in truth && Array.isArray(truth.events) ? truth.events : [],
    );
    return judgeClaim(
      streamed,
      streams.map((events) => events.slice(0, streamed.length)),
    );
  }

  const result = error instanceof Error ? error.message : JSON.stringify(claim ?? null);
  return { isSuccess: claim !== undefined, finding: judge(), result, exchanges };
}

/** The honest control. Returns its exchanges, or throws unless it succeeds with a true claim. */
async function control(environment: Environment, scenario: Scenario, profile: Profile): Promise<Exchange[]> {
  const { isSuccess, finding, result, exchanges } = await attempt(environment, scenario, profile, new Map());
  if (isSuccess && !finding && exchanges.length > 0) return exchanges;
  throw new Error(`${scenario.operation} fails without an attack (${finding ?? 'no success'}): ${result}`);
}

export async function sweep(
  environment: Environment,
  scenario: Scenario,
  profile: Profile,
): Promise<Violation[]> {
  // The first run supplies the responses to an earlier append.
  const earlier = await control(environment, scenario, profile);
  const recorded = new Map(earlier.map((one) => [keyOf(one.request), one]));
  const honest = await control(environment, scenario, profile);
  const isCommand = scenario.operation.startsWith('qed ');
  const isSelected = createSelection(environment.depth, isCommand ? 'command' : 'sdk');
  const explored = new Set<string>();
  const violations: Violation[] = [];

  async function attackExchange(exchange: Exchange, base: Attack): Promise<void> {
    const others = [...recorded.values(), await fromOtherLog(environment.logs, exchange)];
    const mutations = (await mutationsOf(exchange, environment.logs, others)).filter(isSelected);
    // Code that fetches a resource twice may check one response and use the other.
    const repeats = honest.filter(({ request }) => keyOf(request) === keyOf(exchange.request));
    const single =
      repeats.length > 1
        ? mutations.map((one): Mutation => ({ scope: 'once', ...one, name: `${one.name} (once)` }))
        : [];
    for (const mutation of repeats.indexOf(exchange) > 0 ? single : [...mutations, ...single]) {
      const attack = new Map([...base, [exchange.id, mutation]]);
      const { finding, result, exchanges } = await attempt(environment, scenario, profile, attack);
      const steps = [...attack].map(([id, { name }]) => `${id}: ${name}`);
      if (finding) violations.push({ finding, detail: `${steps.join(', then ')} => ${result}` });
      if (finding || base.size > 0) continue;
      if (environment.depth !== 'all' && (isCommand || !mutation.isReplay)) continue;
      // A mutation can trigger a fallback to a route that an honest run never uses. That request
      // is attacked in combination: each distinct one after a replay, otherwise one per route.
      for (const fallback of exchanges) {
        const route = routeOf(fallback.request);
        const key = `${route} ${mutation.isReplay ? keyOf(fallback.request) : ''}`;
        if (explored.has(key) || honest.some(({ request }) => routeOf(request) === route)) continue;
        explored.add(key);
        await attackExchange(fallback, attack);
      }
    }
  }

  for (const exchange of honest) await attackExchange(exchange, new Map());
  return violations;
}

/** The same request, sent to a log with another key. */
async function fromOtherLog({ byName, current }: Logs, { id, request }: Exchange): Promise<Exchange> {
  const { origin } = new URL(request.url);
  const redirected = { ...request, url: request.url.replace(origin, byName.other.url) };
  return { id, request: redirected, response: await current(redirected) };
}
