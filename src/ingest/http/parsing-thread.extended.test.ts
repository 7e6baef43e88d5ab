import { withThread } from '../../../testutils/fixtures/thread.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { decodeEvents } from '../../state/request-codec.ts';
import { readBulkBody, type BulkBody, type Events } from './append-bodies.ts';

const EVENTS = [
  { event: 'é', labels: ['\ufeffa', '😀'] },
  { event: '', empty: true, tenant: '\ufeffacme' },
  { eventDigest: 'ab'.repeat(32), labels: ['b'] },
  { json: { b: 1, a: 2 } },
];
const comparable = ({ eventDigests, events, ...names }: Events) => ({
  ...names,
  bytes: [eventDigests, ...events!].map((bytes) => bytes && encodeHex(bytes)),
});

it('returns the same events as the main thread, and nothing for an invalid body', () =>
  withThread<BulkBody, Uint8Array>('src/ingest/http/parsing-thread', async (parse) => {
    for (const keepsEvents of [true, false]) {
      const body = { bytes: Buffer.from(JSON.stringify({ events: EVENTS })), isNdjson: false, keepsEvents };
      expect(await parse({ ...body, isNdjson: true }, 1)).toBeUndefined();
      expect(comparable(decodeEvents((await parse(body, 1))!))).toEqual(comparable(readBulkBody(body)));
    }
  }));
