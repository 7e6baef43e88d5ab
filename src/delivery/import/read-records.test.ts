import { Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { splitRecords } from '../../server/ingest/split.ts';
import { readEvents } from './read-records.ts';

async function read(bytes: Buffer, size: number): Promise<Uint8Array[]> {
  const parts = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
    bytes.subarray(i * size, (i + 1) * size),
  );
  const records = [];
  for await (const { payload } of readEvents('input', Readable.from(parts))) records.push(payload);
  return records;
}

it.each([
  '',
  '\ufeff{"a":"}\\"\\\\"}\r\n\r\n{"é":[{}]}',
  '\n[\n {"a": 1},\n 2\n]\n',
  '{"Records":[{"a":1},{}]}{"kind":"EventList","items":[{"b":2}]}',
  '[INFO] up\r\n\n  indented\n{"a":',
  '{"version":1,"time":2,"kind":3,"a":4}\n',
])('splits %j like a request body, wherever the stream is cut', async (text) => {
  const bytes = Buffer.from(text);
  for (const size of [1, 2, 7, 1000])
    for (const input of [bytes, gzipSync(bytes)])
      expect(await read(input, size)).toEqual(splitRecords(bytes, 'auto'));
});

it('reports an invalid record by number, and truncated gzip', async () => {
  await expect(read(Buffer.from('{}\n{}\n{x}\n'), 2)).rejects.toThrow('input: record 3');
  await expect(read(gzipSync('a\nb\n').subarray(0, -3), 5)).rejects.toThrow('cannot read input');
});

it.each([1, 22, 23, 1000])('never drops a gzip member, in parts of %i bytes', async (size) => {
  const a = gzipSync('a\n');
  const b = gzipSync('b\n');
  expect(await read(Buffer.concat([a, b]), size)).toHaveLength(2);
  await expect(read(Buffer.concat([a, Buffer.of(0), b]), size)).rejects.toThrow('cannot read input');
});

it('rejects binary input, also inside gzip', async () => {
  for (const bytes of [Buffer.from('{}\n{}\n', 'utf16le'), gzipSync(gzipSync('a\n'))])
    await expect(read(bytes, 3)).rejects.toThrow('binary');
});

it.each(['text', '{}'])('yields %s before the input ends', async (line) => {
  const input = new Readable({ read: () => undefined });
  input.push(`${line}\n`);
  expect((await readEvents('input', input).next()).value).toEqual({ payload: Buffer.from(line) });
});
