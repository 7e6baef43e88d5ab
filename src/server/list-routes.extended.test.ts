// A stalled reader, with enough data to fill the socket buffers.
import { encodeUtf8 } from '../crypto/encoding.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { until } from '../../testutils/fixtures/wait-until.ts';
import { api, closeAll, names, follow, listening, connections } from './list-routes.suite.ts';

afterEach(closeAll);

it('disconnects a stalled reader, which can resume without loss and blocks no others', async () => {
  await listening({ storeEvents: true, api: { readers: { stallMs: 300 } } });
  // 24 MB exceeds the socket buffers.
  const count = 1_600;
  for (let from = 0; from < count; from += 200) {
    const events = names(from, 200).map((name) => encodeUtf8(name.padEnd(16_000)));
    const eventDigests = Buffer.concat(events.map((event) => nativeDigest(event)));
    await api.node.writer.add({ key: undefined, eventDigests, events });
  }
  const slow = await follow('from=0');
  expect(await allFrom(0, count)).toEqual(Array.from({ length: count }, (_, i) => i));
  await until('the slow consumer is dropped', async () => (await connections()) === 0);
  slow.read();
  await slow.closed;
  // The stream is truncated, because the connection closed with data in flight.
  const seen = slow.ids();
  expect(seen.length).toBeLessThan(count);
  const rest = await allFrom(seen.length, count);
  expect([...seen, ...rest]).toEqual(Array.from({ length: count }, (_, i) => i));
});

/** Resumes after each disconnect, which can happen on a busy machine. */
async function allFrom(from: number, end: number): Promise<number[]> {
  const ids: number[] = [];
  while (ids.length < end - from) {
    const last = from + ids.length - 1;
    const stream = await follow('from=0', last < 0 ? {} : { 'last-event-id': String(last) });
    stream.read();
    let isOver = false;
    void stream.closed.then(() => (isOver = true));
    await until('the stream catches up or ends', () => isOver || stream.ids().at(-1) === end - 1);
    stream.stop();
    ids.push(...stream.ids());
  }
  return ids;
}
