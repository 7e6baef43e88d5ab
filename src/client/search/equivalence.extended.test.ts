// On random logs, every search and plan equals the evaluation of all events.
import { text as readText } from 'node:stream/consumers';
import { omitUndefined } from '../../core/base/options.ts';
import { administrators, clientOf, postAs } from '../../../testutils/fixtures/api-client.ts';
import { seededRandom, testSeed, type Random } from '../../../testutils/fixtures/random.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { linkIn } from '../../core/protocol/header.ts';
import { type LabelRule } from '../../core/protocol/label-rules/rule.ts';
import { labelDigest } from '../../core/protocol/labels.ts';
import { chainIdOf, isAfter, isBefore, type ChainSelector } from '../../core/protocol/proofs/chain-query.ts';
import { verifyList } from '../../core/protocol/proofs/list-proof.ts';
import { headerOf } from '../../core/protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../core/protocol/proofs/payloads.ts';
import { tenantFromKey, tenantIdOf } from '../../core/protocol/tenant.ts';
import { matcher } from '../../core/search/evaluate.ts';
import { SearchedEvent } from '../../core/search/event.ts';
import { mapTerms } from '../../core/search/parse.ts';
import { plan, type Index, type Plan, type PlanRequest, type Step } from '../../core/search/plan.ts';
import { type RuleChange } from '../../core/search/rule-history.ts';
import { verifyFile, type Match, type Search, type SearchOptions } from '../index.ts';
import { readRequest } from './request.ts';

const { hash } = NATIVE;
const DAY_MS = 86_400_000;
const START = Date.UTC(2026, 0, 28);
const DAYS = 8;
const MANY = Array.from({ length: 20 }, (_, i) => i);
/** Spellings of two words, and their near misses. */
const WORDS = [
  'kiss',
  'KISS',
  '\u212ai\u017fs',
  'k%69ss',
  'ki%2573s',
  '\\u006biss',
  'kisses',
  'caf\u00e9',
  'cafe\u0301',
];
const WORD_TERMS = ['kiss', 'word:kiss', 'word=KISS', 'ki*s', 'caf\u00e9', '"cafe\u0301"', 'tag:kiss'];
const RULES: readonly LabelRule[] = [
  { name: 'a', pointer: '/a', type: 'value' },
  { name: 'a', pointer: '/list/*', type: 'value' },
  { name: 'b', pointer: '/c', type: 'value' },
  { name: 'date', pointer: '/at/*', type: 'date' },
  // This rule's labels look like those of a date rule, but define no time.
  { name: 'date', pointer: '/c', type: 'value' },
];

const randomTime = (random: Random) => new Date(START + (random.below(2 * DAYS) * DAY_MS) / 2);

/** In a format that search reads, but that yields no date label. */
function unlabelledTime(random: Random): string {
  const time = randomTime(random);
  const [, day, month, year, clock] = time.toUTCString().split(' ');
  return random.pick([
    String(time.getTime()),
    time.toISOString().replace('T', ' ').slice(0, -1),
    `${day}/${month}/${year}:${clock} +0000`,
    `${month} ${day} ${clock}`,
  ]);
}

function randomPayload(random: Random, isTidy: boolean): string {
  const isOdd = () => !isTidy && random.chance(0.08);
  if (isOdd()) return `${unlabelledTime(random)} text`;
  if (isOdd()) return random.pick(['plain text', `a=${random.below(4)} b: ${random.below(4)}`]);
  if (isOdd()) return `{"a":"\\u003${random.below(4)}","b":"%3${random.below(4)}"}`;
  if (isOdd()) return JSON.stringify({ msg: `a=${random.below(4)} {"b":${random.below(4)}}`, agent: 'a=1' });
  // Only `name:text` without a rule finds the longer values.
  const [a, b, c] = [0, 1, 2].map(() => (random.chance(0.2) ? `x ${random.below(4)}` : random.below(4)));
  const deep: unknown = isOdd() ? JSON.parse('['.repeat(70) + ']'.repeat(70)) : undefined;
  const at = [...(isOdd() ? ['never'] : []), ...(random.chance(0.8) ? [randomTime(random)] : [])];
  if (isOdd()) at.unshift(unlabelledTime(random));
  const time = random.chance(0.7) ? unlabelledTime(random) : undefined;
  const word = random.chance(0.4) ? random.pick(WORDS) : undefined;
  return JSON.stringify({ a, b, c, word, at, time, deep, list: isOdd() ? MANY : [random.below(9)] });
}

function randomQuery(random: Random, depth = 2): string {
  if (random.chance(0.25)) return random.pick(WORD_TERMS);
  if (random.chance(0.1))
    return random.pick(['date=', 'at>', 'time<=']) + randomTime(random).toISOString().slice(0, 10);
  if (depth === 0 || random.chance(0.4))
    return (
      random.pick(['a:', 'a:', 'a=', 'b:', 'b=', 'label:a:', '.a:', '@a:', 'c:>', '']) +
      String(random.below(4))
    );
  const left = randomQuery(random, depth - 1);
  const right = randomQuery(random, depth - 1);
  return random.pick([
    `(${left} ${right})`,
    `(${left} OR ${right})`,
    `(${left} OR ${right})`,
    `(NOT ${left})`,
  ]);
}

function randomSearch(random: Random): [string, SearchOptions] {
  const maybe = <Value>(value: Value, chance: number) => (random.chance(chance) ? value : undefined);
  const from = random.below(60);
  const since = randomTime(random);
  const until = new Date(since.getTime() + random.below(3) * DAY_MS);
  const options = {
    from: maybe(from, 0.2),
    to: maybe(from + random.below(60), 0.2),
    ...maybe({ since: maybe(since, 0.8), until: maybe(until, 0.8) }, 0.5),
    time: maybe('log' as const, 0.2),
    order: maybe('asc' as const, 0.5),
    strict: maybe(true, 0.2),
    // With notes, a log of this size is scanned.
    notes: random.chance(0.25),
  };
  return [random.chance(0.1) ? '' : randomQuery(random), options];
}

/** A tidy log has one tenant, one rule set and only indexable events, so its chains are exact. */
async function randomLog(random: Random, isTidy: boolean) {
  let now = START;
  const api = await openTestApi({
    now: () => now,
    api: { access: administrators('k') },
  });
  const inject = injectTransport(api.app);
  const client = clientOf(api, {
    apiKey: 'k',
    // Short pages exercise the merge, and leave most of a scan to the sieve.
    transport: (method, url, headers, body, signal) => {
      const shortened = () =>
        Buffer.from(
          Buffer.from(body!)
            .toString()
            .replace(/"limit":\d{3,}/, '"limit":9'),
        );
      const page = url.replace(/limit=\d{2,}/, 'limit=9');
      return inject(method, page, headers, /label|blocks/.test(url) ? shortened() : body, signal);
    },
  });
  const post = async (path: string, body: object) =>
    expect((await postAs(api, 'k', path, body)).statusCode).toBeLessThan(300);
  const histories: [RuleChange[], RuleChange[]] = [[], []];
  const names = isTidy ? [undefined] : [undefined, 'acme'];
  let hasOwnRules = false;
  for (let day = 0; day < DAYS; day++, now += DAY_MS)
    for (const [i, tenant] of names.entries()) {
      if (isTidy ? day === 0 : random.chance(0.3)) {
        const rules = RULES.filter(() => isTidy || random.chance(0.75));
        await post('/rules', { rules, tenant });
        hasOwnRules ||= i === 1;
        for (const history of hasOwnRules ? [histories[i]!] : histories)
          history.push({ version: api.node.reader.version!, rules });
      }
      const payloads = Array.from({ length: 5 }, () => randomPayload(random, isTidy));
      const labels = payloads.map(() =>
        random.chance(0.3) ? [random.pick([`a:${random.below(4)}`, `tag:${random.pick(WORDS)}`])] : [],
      );
      const erased = random.pick(
        (await client.addBulk(payloads, omitUndefined({ tenant, labels }))).versions,
      );
      if (random.chance(0.6)) await post('/erasures', { ranges: [[erased, erased]], reason: 'r', tenant });
    }
  const listed = await api.app.inject({ url: '/events?from=0&limit=1000', headers: { 'api-key': 'k' } });
  const { entries } = verifyList(
    listed.json(),
    { from: 0, limit: 1_000, now },
    { log: client.trust!.log },
    NATIVE,
  );
  const keys = isTidy ? [undefined] : [undefined, tenantFromKey(hash, await client.tenantKey('acme'))];
  const tenants = keys.map((key, i) => ({
    key,
    history: histories[i]!,
    last: entries.length - 1,
    events: entries.filter((one) => one.kind === 0 && equalBytes(headerOf(one).tenantId, tenantIdOf(key))),
  }));
  return { client, tenants, close: api.close };
}

type TenantLog = Awaited<ReturnType<typeof randomLog>>['tenants'][number];

function bruteForce({ key, history, events }: TenantLog, request: PlanRequest, isAcrossTenants = false) {
  const { from = 0, to = Infinity } = request.bounds;
  const matches = matcher(request);
  return events
    .filter(({ version }) => version >= from && version <= to)
    .map((event) => {
      const known = {
        rules: history.findLast(({ version }) => version < event.version)?.rules ?? [],
        current: history.at(-1)?.rules ?? [],
        digestOf: (label: string) => labelDigest(hash, label, key),
      };
      const unknown = { rules: [], current: [], digestOf: undefined };
      const searched = new SearchedEvent(event, isAcrossTenants && key && !event.payload ? unknown : known);
      return {
        event,
        result: matches(searched),
        time: request.time === 'log' ? event.time : searched.time(),
      };
    });
}

async function versionsOf(search: AsyncIterable<Match>): Promise<number[]> {
  const versions = [];
  for await (const { version } of search) versions.push(version);
  return versions;
}

const seed = testSeed();

it.each([true, false])(`a search equals brute force (tidy: %s, QED_SEED=${seed})`, async (isTidy) => {
  const random = seededRandom(seed);
  const { client, tenants, close } = await randomLog(random, isTidy);
  let sieved = 0;
  try {
    for (let round = 0; round < 24; round++) {
      const [text, bounds] = randomSearch(random);
      const one = random.pick([undefined, ...tenants]);
      const options = { ...bounds, ...(one ? { tenant: one.key?.name ?? null } : { allTenants: true }) };
      const results = (one ? [one] : tenants).flatMap((log) =>
        bruteForce(log, readRequest(text, options, 0), !one),
      );
      const versions = results
        .flatMap(({ event, result }) => (result === true ? event.version : []))
        .sort((a, b) => (options.order === 'asc' ? a - b : b - a));
      const unknown = results.filter(({ result }) => result === undefined).length;

      const found = { text, options, versions: [] as number[], unknown: 0 };
      for (let next: SearchOptions | undefined = {}; next;) {
        const part: Search = client.search(text, {
          ...options,
          ...next,
          ...random.pick([{}, { limit: 3 }, { budget: 10 }]),
        });
        found.versions.push(...(await versionsOf(part)));
        found.unknown += part.status.unknown;
        sieved += Number(part.status.verdict.checks.some(({ name }) => name === 'sieve'));
        next = part.status.next;
      }
      expect(found).toEqual({ text, options, versions, unknown });
      const { notes: _notes, onProgress: _onProgress, ...quick } = options;
      const readable = new Set(results.flatMap(({ event }) => (event.payload ? event.version : [])));
      // Only a complete search matches strictly.
      if (!quick.strict)
        expect([text, quick, await versionsOf(client.quickSearch(text, quick))]).toEqual([
          text,
          quick,
          versions.filter((version) => readable.has(version)),
        ]);

      const earliest = results
        .filter(({ result }) => result === true)
        .sort((a, b) => a.time - b.time || a.event.version - b.event.version)
        .map(({ event }) => event.version);
      expect(await versionsOf(client.search(text, { ...options, sort: 'time', limit: 4 }))).toEqual(
        (options.order === 'asc' ? earliest : earliest.toReversed()).slice(0, 4),
      );

      const search = client.search(text, { ...options, system: false });
      let status = 'verified';
      if (round % 2 === 0) {
        expect([text, await search.count()]).toEqual([text, versions.length]);
        for (const { query = text, time = options.time, added, isPartial } of search.status.notes) {
          const suggested = await versionsOf(client.search(query, { ...options, time, system: false }));
          const more = suggested.filter((version) => !versions.includes(version)).length;
          expect([text, query, added]).toEqual([text, query, isPartial ? Math.min(added, more) : more]);
        }
      } else {
        const { content, verdict } = await verifyFile(
          await readText(search.save()),
          {},
          client.trust!,
          NATIVE,
        );
        // The search claims no more than its file proves.
        if (verdict.status === 'partial') status = 'partial';
        // A label proof can also have the events that may match, without their payloads.
        const saved = ('eventCount' in content ? content.events! : []).filter(
          ({ version, payload }) => payload ?? versions.includes(version),
        );
        expect(saved.map(({ version }) => version)).toEqual(versions);
      }
      expect(search.status).toMatchObject({
        verified: status === 'verified',
        verdict: { status },
        unknown,
        matches: versions.length,
        next: undefined,
      });
    }
    expect(sieved).toBeGreaterThan(0);
  } finally {
    await close();
  }
});

type Planner = (request: PlanRequest, index: Index) => Plan;

const withSteps =
  (change: (step: Step) => Partial<Step>): Planner =>
  (request, index) => {
    const { steps, clauses } = plan(request, index);
    return { clauses, steps: steps.map((step) => ({ ...step, ...change(step) })) };
  };
const without = (prefix: string) =>
  withSteps(({ chains }) => ({ chains: chains.filter(({ label }) => !label?.startsWith(prefix)) }));

const MUTANTS: Record<string, Planner> = {
  'skips unparsed events': without('qed:unparsed'),
  'skips unindexed events': without('qed:unindexed:a'),
  'skips dates without a label': without('qed:unindexed:date'),
  'skips the date chains': without('date:'),
  'skips the last version of a step': withSteps(({ interval }) => ({
    interval: { ...interval, to: interval.to - 1 },
  })),
  'takes every chain as exact': withSteps(() => ({ isExact: true })),
  'bounds event time by log time': (request, index) => plan({ ...request, time: 'log' }, index),
  'applies the last rules to all events': (request, index) =>
    plan(request, {
      ...index,
      history: index.history.slice(-1).map((change) => ({ ...change, version: -1 })),
    }),
  'takes name:text as exact after its rule is removed': ({ query, ...rest }, index) =>
    plan(
      {
        ...rest,
        query: mapTerms(query, (term) => (term.type === 'contains' ? { ...term, type: 'equals' } : term)),
      },
      index,
    ),
  'plans OR as AND': ({ query, ...rest }, index) =>
    plan({ ...rest, query: query.type === 'or' ? { ...query, type: 'and' } : query }, index),
  'ignores NOT': ({ query, ...rest }, index) =>
    plan({ ...rest, query: query.type === 'not' ? query.operand : query }, index),
};

/** Tests whether a planner reads all that is not false, and is right about exactness. */
function createJudge(log: TenantLog, request: PlanRequest) {
  const results = bruteForce(log, request);
  const chains = new Map<string | undefined, VerifiedEvent[]>();
  function eventsOf(chain: ChainSelector): VerifiedEvent[] {
    if (!chains.has(chain.label)) {
      const id = chainIdOf(hash, chain, log.key);
      chains.set(
        chain.label,
        log.events.filter((event) => linkIn(headerOf(event), 0, id)),
      );
    }
    return chains.get(chain.label)!;
  }
  return (planner: Planner): boolean => {
    const { steps, clauses } = planner(request, {
      ...log,
      scope: {},
      system: [],
      length: (chain) => eventsOf(chain).length,
    });
    return results.every(({ event, result }) => {
      const has = (chain: ChainSelector) => eventsOf(chain).includes(event);
      const step = steps.find(({ interval }) => !isBefore(event, interval) && !isAfter(event, interval));
      if (!step?.chains.some(has)) return result === false;
      return (
        !clauses ||
        !step.isExact ||
        result === clauses.every((labels) => labels.some((label) => has({ label })))
      );
    });
  };
}

it('a plan skips only false events, and every mutant of the planner is detected', async () => {
  const random = seededRandom(1);
  const { tenants, close } = await randomLog(random, false);
  await close();
  let survivors = Object.keys(MUTANTS);
  for (let round = 0; round < 400; round++) {
    const [text, options] = randomSearch(random);
    const log = random.pick(tenants);
    // Sometimes the next version removes all rules.
    const history = random.chance(0.2) ? [...log.history, { version: log.last + 1, rules: [] }] : log.history;
    const isSound = createJudge({ ...log, history, last: log.last + 1 }, readRequest(text, options, 0));
    expect([text, options, isSound(plan)]).toEqual([text, options, true]);
    survivors = survivors.filter((name) => isSound(MUTANTS[name]!));
  }
  expect(survivors).toEqual([]);
});
