import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { buildFeedApi } from './api.ts';
import { FeedDaemon } from './daemon.ts';
import { type FeedEntry } from './list.ts';
import { type Ask } from './names/route.ts';
import { NDJSON, readDestination, type Answer } from './post.ts';
import { type Candidate } from './source.ts';

const SIZE = 3_000;

/** One event in 100 matches. */
const candidateAt = (version: number, tenant: string | undefined): Candidate => ({
  version,
  time: 0,
  bytes: 2_000,
  checkpoint: 'c',
  match: () => ({
    next: () => ({
      done: true,
      value: version % 100 === 0 ? ({ version, tenant, text: '{"actor":{"id":"u"}}' } as Match) : undefined,
    }),
  }),
});

/** A daemon with a feed for each of `tenants`. `requests` gets the number of events in each. */
function open(pace: FeedEntry['pace'], answer: Answer, tenants = ['acme'], askNames?: Ask) {
  const protocol = { ...NDJSON, encode: () => new Uint8Array(1) };
  const destination = { ...readDestination('http://a.test', [], 'ndjson'), protocol };
  const list = {
    valid: tenants.map((tenant, n) => ({
      id: `f${n}`,
      name: `f${n}`,
      tenant,
      stream: '',
      revision: '',
      start: 0,
      pace,
      destination,
    })),
    invalid: [],
  };
  const requests: number[] = [];
  const log: { ageError?: QedError } = {};
  const stop = new AbortController();
  const daemon = new FeedDaemon<FeedEntry>({
    source: {
      pageVersions: 1_000,
      watch: () => Promise.resolve({ size: SIZE, ...log }),
      locate: () => Promise.resolve(0),
      read(from, end) {
        const itemsOf = ({ tenant }: FeedEntry) =>
          Array.from({ length: end - from }, (_, n) => candidateAt(from + n, tenant));
        return Promise.resolve({ end, time: 0, sliceOf: (entry) => ({ items: itemsOf(entry), end }) });
      },
    },
    store: { saved: new Map(), save: () => Promise.resolve() },
    readList: () => Promise.resolve(list),
    post(_, { events }) {
      requests.push(events.length);
      return Promise.resolve(answer);
    },
    askNames,
    ownsDestination: false,
    logger: { debug: jest.fn(), info: jest.fn(), warn: jest.fn(), error: jest.fn() },
    stop,
  });
  return { daemon, requests, log, stop };
}

it('delivers under old cosignatures, and reports a problem until there are new ones', async () => {
  const { daemon, stop, log } = open('stream', {});
  const once = open('stream', {});
  log.ageError = once.log.ageError = new QedError('head-stale', 'old');
  await expect(once.daemon.runOnce()).rejects.toBe(log.ageError);
  const running = daemon.run(1_000);
  try {
    await until('all is delivered', () => daemon.status().delivered === SIZE / 100);
    expect([daemon.feeds()[0]!.state, daemon.status().problem?.cause]).toEqual(['paused', log.ageError]);
    delete log.ageError;
    await until('the problem has passed', () => daemon.status().problem === undefined);
  } finally {
    stop.abort();
    await running;
  }
});

it("fills a bucket's object with matches, however many events the query excludes", async () => {
  const { daemon, requests } = open('bucket', {});
  await daemon.runOnce();
  expect(requests).toEqual([SIZE / 100]);
});

it.each([
  ['provider', 'paused', 'cannot deliver events. Down'],
  ['transient', 'retrying', undefined],
] as const)('tells the operator of a %s fault only if it is theirs', async (kind, state, problem) => {
  const { daemon, stop } = open('stream', { refusal: { kind, message: 'Down' } });
  const running = daemon.run(1_000);
  await until('an attempt has failed', () => daemon.status().failures > 0).finally(() => stop.abort());
  await running;
  expect([daemon.feeds()[0]!.state, daemon.status().problem?.cause.message]).toEqual([state, problem]);
});

it.each([
  ["one tenant's IDs", 'warning', ['acme', 'acme'], 'failed', 1],
  ['the IDs of several tenants', 'warning', ['acme', 'globex'], 'failed', 1],
  ['every request', 'reason', ['acme'], 'failed', 0],
  ['a cause that it calls its own', 'reason', ['acme'], 'unavailable', 1],
] as const)(
  'if the route for names fails for %s, health has a %s',
  async (_, member, tenants, kind, idsMin) => {
    const { daemon, stop } = open('stream', {}, [...tenants], (_tenant, ids) =>
      Promise.resolve(
        ids.length < idsMin ? { kind: 'found', findings: new Map() } : { kind, reason: 'fails' },
      ),
    );
    const running = daemon.run(1_000);
    const isPaused = () => daemon.feeds().filter(({ state }) => state === 'paused').length === tenants.length;
    await until('all feeds wait', isPaused).finally(() => stop.abort());
    await running;
    const app = await buildFeedApi(daemon, undefined, silent);
    const later = Date.now() + 60_000;
    const clock = jest.spyOn(Date, 'now').mockReturnValue(later);
    const health = await app.inject('/healthcheck');
    const { statusCode } = await app.inject('/health');
    clock.mockRestore();
    await app.close();
    expect(statusCode).toBe(member === 'warning' ? 200 : 503);
    expect(health.json()).toMatchObject({
      status: member === 'warning' ? 'ready' : 'not ready',
      [member]: "cannot deliver events. The provider's route for names fails",
    });
  },
);

it.each([
  ['still answers', Infinity, undefined],
  ['no longer answers', 1, 'delivery'],
])('blames the data or the route for names, which %s for another tenant', async (_, answersMax, source) => {
  let answers = 0;
  const { daemon, stop } = open('stream', {}, ['acme', 'globex', 'initech'], async (tenant, ids) => {
    if (ids.length === 0 || (tenant === 'acme' && answers++ < answersMax))
      return { kind: 'found', findings: new Map() };
    await until('a lookup has worked', () => daemon.status().delivered > 0);
    return { kind: 'failed', reason: 'fails' };
  });
  const running = daemon.run(1_000);
  const isPaused = () =>
    daemon
      .feeds()
      .slice(1)
      .every(({ state }) => state === 'paused');
  await until('two feeds wait', () => answers > 0 && isPaused()).finally(() => stop.abort());
  await running;
  expect(daemon.status().problem?.source).toBe(source);
});
