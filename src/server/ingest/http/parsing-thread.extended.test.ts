import assert from 'node:assert/strict';
import { withThread } from '../../../../testutils/fixtures/thread.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { decodeEvents } from '../../state/request-codec.ts';
import { readBulkBody, type BulkBody, type Events, type ParsedBulk } from './append-bodies.ts';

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

it('returns the same events as the main thread, and the error of an invalid body', () =>
  withThread<BulkBody, ParsedBulk>('src/server/ingest/http/parsing-thread', async (parse) => {
    const body = { bytes: Buffer.from(JSON.stringify({ events: EVENTS })), isNdjson: false };
    expect(await parse({ ...body, isNdjson: true }, 1)).toMatchObject({
      refusal: { code: 'bad-request', message: expect.stringMatching(/^line 1: /) as unknown },
    });
    const parsed = await parse(body, 1);
    assert(parsed && 'encoded' in parsed);
    expect(comparable(decodeEvents(parsed.encoded))).toEqual(comparable(readBulkBody(body)));
  }));
