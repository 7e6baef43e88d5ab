import { type PayloadItem } from '../replay/log-source.ts';
import { itemOf } from '../../../testutils/fixtures/archived-payloads.ts';
import { decodeChunk, encodeChunk, PAYLOADS } from './chunks.ts';

const events: readonly PayloadItem[] = Array.from({ length: 20 }, (_, version) =>
  version % 7 === 3 ? undefined : itemOf(`event ${version} ${'x'.repeat(version % 50)}`),
);

it('rejects malformed chunks', () => {
  const chunk = encodeChunk(PAYLOADS, events);
  expect(decodeChunk(PAYLOADS, chunk)).toEqual(events);
  for (let length = 0; length < chunk.length; length += 1) {
    const cut = decodeChunk(PAYLOADS, chunk.subarray(0, length));
    expect(cut === undefined || cut.length < 20).toBe(true);
  }
  expect(decodeChunk(PAYLOADS, encodeChunk(PAYLOADS, []))).toBeUndefined();
  expect(decodeChunk(PAYLOADS, Uint8Array.of(...encodeChunk(PAYLOADS, [undefined]), 3))).toBeUndefined();
});
