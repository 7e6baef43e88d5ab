// A search reads ahead, so it can hold a payload that has been erased since.
import { openSession } from '../../client/client.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { connectionTo } from '../../../testutils/adversarial/forgeries/forged-client.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { searchSource } from './search-source.ts';

const SIZE = 1_100;
const request = (first: number) =>
  payloadRequest(Array.from({ length: SIZE / 2 }, (_, n) => `{"n":${first + n}}`));
const connection = connectionTo(signedLog([request(0), request(SIZE / 2)]));

afterEach(() => jest.restoreAllMocks());

/** A source whose clock advances by `requestMs` with each request. */
function open(query: string, requestMs: number) {
  const clock = { now: Date.now() };
  jest.spyOn(Date, 'now').mockImplementation(() => clock.now);
  const transport: Transport = (...sent) => {
    clock.now += requestMs;
    return connection.transport!(...sent);
  };
  const selection = { query, scope: {}, onSearched: () => undefined };
  const source = searchSource(
    openSession({ ...connection, transport }),
    selection,
    new AbortController().signal,
  );
  return { clock, read: async (from: number) => (await source.read(from, SIZE, [{}])).sliceOf({}) };
}

it('dates matches by the start of their search, and does not continue an old one', async () => {
  const { clock, read } = open('', 0);
  const startedAt = clock.now;
  await read(0);
  clock.now += 3_000;
  expect(await read(500)).toMatchObject({ end: 1_000, readAt: startedAt });
  clock.now += 3_000;
  expect(await read(1_000)).toMatchObject({ end: SIZE, readAt: clock.now, items: { length: 100 } });
});

it('returns a rare match before a slow search has ended, and skips nothing', async () => {
  const { read } = open('n=3 OR n=1099', 6_000);
  const first = await read(0);
  expect(first).toMatchObject({ items: [{ version: 3 }], error: undefined });
  expect(await read(first.end)).toMatchObject({ items: [{ version: 1_099 }], end: SIZE });
});
