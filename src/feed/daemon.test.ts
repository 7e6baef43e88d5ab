import { until } from '../../testutils/fixtures/wait-until.ts';
import { type Match } from '../search/verify/match.ts';
import { FeedDaemon } from './daemon.ts';
import { type FeedEntry } from './list.ts';
import { NDJSON, readDestination, type Answer } from './post.ts';
import { type Candidate } from './source.ts';

const SIZE = 3_000;

/** One event in 100 matches. */
const candidateAt = (version: number): Candidate => ({
  version,
  time: 0,
  bytes: 2_000,
  checkpoint: 'c',
  match: () => ({
    next: () => ({ done: true, value: version % 100 === 0 ? ({ version } as Match) : undefined }),
  }),
});

/** A daemon with one customer's feed. `requests` gets the number of events in each. */
function open(pace: FeedEntry['pace'], answer: Answer) {
  const protocol = { ...NDJSON, encode: () => new Uint8Array(1) };
  const destination = { ...readDestination('http://a.test', [], 'ndjson'), protocol };
  const list = {
    valid: [{ id: 'a', name: 'a', stream: '', revision: '', start: 0, pace, destination }],
    invalid: [],
  };
  const requests: number[] = [];
  const stop = new AbortController();
  const daemon = new FeedDaemon<FeedEntry>({
    source: {
      pageVersions: 1_000,
      watch: () => Promise.resolve(SIZE),
      locate: () => Promise.resolve(0),
      read(from, end) {
        const items = Array.from({ length: end - from }, (_, n) => candidateAt(from + n));
        return Promise.resolve({ end, time: 0, sliceOf: () => ({ items, end }) });
      },
    },
    store: { saved: new Map(), save: () => Promise.resolve() },
    readList: () => Promise.resolve(list),
    post(_, { events }) {
      requests.push(events.length);
      return Promise.resolve(answer);
    },
    ownsDestination: false,
    logger: { debug: jest.fn(), info: jest.fn(), warn: jest.fn(), error: jest.fn() },
    stop,
  });
  return { daemon, requests, stop };
}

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
