import { type Match } from '../../core/search/verify/match.ts';
import { BatchEncoder } from './batch-encoder.ts';
import { NDJSON } from './post.ts';
import { type Protocol } from './protocol.ts';
import { type Candidate } from './source.ts';

const { signal } = new AbortController();
const candidate = (match: () => Match | undefined) => ({
  version: 0,
  time: 0,
  bytes: 0,
  checkpoint: 'c',
  *match() {
    yield;
    return match();
  },
});

const encodeBatch = (
  items: readonly Candidate[],
  protocol: Protocol,
  delivered: undefined,
  stop: AbortSignal,
) =>
  new BatchEncoder().encode({ destination: { protocol } }, { items, delivered, freshUntil: Infinity }, stop);

it('covers only the candidates that fit into a request, and always one match', async () => {
  const [miss, hit] = [undefined, {} as Match].map((match) => candidate(() => match));
  const batchOf = (bytes: number) =>
    encodeBatch(
      [miss!, hit!, miss!, hit!, hit!],
      { ...NDJSON, encode: () => new Uint8Array(bytes) },
      undefined,
      signal,
    );
  expect(await batchOf(400_000)).toMatchObject({ events: { length: 2 }, skipped: 1, covered: 4 });
  expect(await batchOf(2_000_000)).toMatchObject({ events: { length: 1 }, skipped: 1, covered: 3 });
});

it('lets other feeds run between the events of an expensive query', async () => {
  const order: string[] = [];
  const slow = candidate(() => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 12);
    order.push('query');
    setImmediate(() => order.push('other'));
    return undefined;
  });
  await encodeBatch([slow, slow], NDJSON, undefined, signal);
  expect(order).toEqual(['query', 'other', 'query', 'other']);
});

it('does not cover an event whose query was interrupted', async () => {
  const stop = new AbortController();
  function* match() {
    stop.abort();
    yield;
    return undefined;
  }
  const interrupted = { ...candidate(() => undefined), match };
  expect(await encodeBatch([interrupted], NDJSON, undefined, stop.signal)).toMatchObject({
    skipped: 0,
    covered: 0,
  });
});

describe('a query that outlasts the freshness of its event', () => {
  const encode = ({ payload }: Match) => payload ?? new Uint8Array(0);
  const feed = { tenant: 'acme', destination: { protocol: { ...NDJSON, encode } } };
  let time = 0;
  beforeEach(() => void jest.spyOn(Date, 'now').mockImplementation(() => time));
  afterEach(() => void jest.restoreAllMocks());
  const slow = {
    ...candidate(() => {
      time += 20_000;
      return { payload: Uint8Array.of(7) } as Match;
    }),
    bytes: 1,
  };
  async function attempt(encoder: BatchEncoder, first: Candidate, owner = feed) {
    const freshUntil = time + 10_000;
    const items = [first, { ...slow, version: 1 }];
    const { events } = await encoder.encode(owner, { items, freshUntil, delivered: undefined }, signal);
    return { events: events.map((event) => [...event]), isFresh: time <= freshUntil };
  }

  it('ends the batch, and is not repeated once the event has been read again', async () => {
    const encoder = new BatchEncoder();
    expect(await attempt(encoder, slow)).toEqual({ events: [[7]], isFresh: false });
    expect(await attempt(encoder, slow)).toEqual({ events: [[7]], isFresh: true });
  });

  it("keeps only a few of a tenant's large results, and none for long", async () => {
    const encoder = new BatchEncoder();
    const large = { ...slow, bytes: 1_000_000 };
    const [first, second, third] = [{ ...feed }, { ...feed }, { ...feed }];
    const other = { ...feed, tenant: 'globex' };
    const isReused = async (owner: typeof feed) => (await attempt(encoder, large, owner)).isFresh;
    for (const owner of [first, second, third, other]) await isReused(owner);
    expect([await isReused(other), await isReused(third)]).toEqual([true, false]);
    expect([await isReused(first), await isReused(first)]).toEqual([false, true]);
  });

  it('does not bring back a payload that was erased meanwhile', async () => {
    const encoder = new BatchEncoder();
    await attempt(encoder, slow);
    const erased = candidate(() => ({}) as Match);
    expect(await attempt(encoder, erased)).toEqual({ events: [[]], isFresh: true });
  });
});
