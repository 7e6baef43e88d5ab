// Streams the records of a file or pipe. Compression and format are detected from the content.
import { createReadStream } from 'node:fs';
import { Readable } from 'node:stream';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { gunzip } from '../../server/ingest/http/gunzip.ts';
import { startsProof } from '../../core/verify/saved/format.ts';
import { runAtOnce } from '../../server/ingest/steps.ts';
import { binaryInput, checkNotBinary, startsJson, type RecordFormat } from '../../server/ingest/split.ts';
import { INTERRUPTION, type InputEvent } from './stream-input.ts';
import { readExport, resemblesExport, type SkipReason } from './read-export.ts';
import { splitStream } from './split-stream.ts';

type Parts = AsyncIterable<Uint8Array>;

/** Covers the first line of any valid input. */
const HEAD_BYTES_MAX = 8 * 1024 * 1024;
/** A file with a zero byte this early is binary. */
const FILE_SAMPLE_BYTES = 8_192;
const GZIP_MAGIC = Uint8Array.of(0x1f, 0x8b);

export interface ReadOptions {
  readonly format?: RecordFormat | 'export';
  /** Whether `auto`, the default, also reads exports. Any author of a log line can imitate one. */
  readonly detectExports?: boolean;
  /** Whether `auto` may read past the first line to detect binary input. A pipe could block. */
  readonly isFile?: boolean;
  readonly onSkip?: (reason: SkipReason) => void;
}

export async function* readRecords(path: string): AsyncGenerator<Uint8Array, void> {
  for await (const { payload } of readEvents(path, createReadStream(path), {
    detectExports: true,
    isFile: true,
  }))
    yield payload;
}

/** `name` identifies the input in errors. */
export async function* readEvents(
  name: string,
  input: Parts,
  { format = 'auto', detectExports = false, isFile = false, onSkip }: ReadOptions = {},
): AsyncGenerator<InputEvent, void> {
  try {
    const raw = await peek(input, ({ length }) => length >= GZIP_MAGIC.length);
    const isGzip = raw.head.subarray(0, GZIP_MAGIC.length).equals(GZIP_MAGIC);
    const plain = isGzip ? decompress(raw.parts) : raw.parts;
    const sampleBytes = isFile ? FILE_SAMPLE_BYTES : 0;
    const { head, parts } = await peek(
      plain,
      (bytes) => bytes.length >= sampleBytes && bytes.includes('\n') && firstLine(bytes).endsWith('\n'),
    );
    if (format === 'auto') {
      checkNotBinary(head);
      if (head.subarray(0, sampleBytes).includes(0)) throw binaryInput();
    }
    const line = firstLine(head);
    if (format === 'export') {
      if (startsProof(line)) return yield* readExport(parts, onSkip);
      throw new QedError('media-unsupported', 'the input is not an unmodified NDJSON export');
    }
    if (format === 'auto' && startsProof(line)) {
      if (detectExports) return yield* readExport(parts, onSkip);
      throw new QedError(
        'media-unsupported',
        'the input looks like an export, which can write to any tenant',
        {
          hint: 'Verify it and specify --format export, or specify another format to log its records as they are.',
        },
      );
    }
    const detected = line.trim() === '[' || runAtOnce(startsJson(Buffer.from(line), 0)) ? 'json' : 'text';
    let isFirst = true;
    for await (const payload of splitStream(parts, format === 'auto' ? detected : format)) {
      if (isFirst && format === 'auto') checkNotExport(payload);
      isFirst = false;
      yield { payload };
    }
  } catch (cause) {
    if (cause === INTERRUPTION) throw cause;
    const { code, hint } =
      cause instanceof QedError ? cause : { code: 'bad-request' as const, hint: undefined };
    throw new QedError(code, `cannot read ${name}: ${reasonOf(cause)}`, { cause, hint });
  }
}

/** As plain records, the payloads and keys of all its tenants would be logged in one tenant. */
function checkNotExport(record: Uint8Array): void {
  if (resemblesExport(Buffer.from(record).toString()))
    throw new QedError('media-unsupported', 'the input looks like a reformatted export', {
      hint: 'Import the original NDJSON file, or specify --format json or text to log its records as they are, in one tenant.',
    });
}

async function* decompress(parts: Parts): Parts {
  const input = Readable.from(parts);
  try {
    yield* gunzip(input);
  } finally {
    input.destroy();
  }
}

/** The first non-blank line, with its newline and without a byte order mark. */
function firstLine(bytes: Buffer): string {
  const text = bytes.toString().trimStart();
  return text.includes('\n') ? text.slice(0, text.indexOf('\n') + 1) : text;
}

/** Returns the start of the input, and the whole input. */
async function peek(input: Parts, isEnough: (head: Buffer) => boolean) {
  const iterator = input[Symbol.asyncIterator]();
  let head = Buffer.alloc(0);
  while (head.length < HEAD_BYTES_MAX && !isEnough(head)) {
    const next = await iterator.next();
    if (next.done === true) break;
    head = Buffer.concat([head, next.value]);
  }
  async function* parts(): AsyncGenerator<Uint8Array, void> {
    try {
      yield head;
      yield* { [Symbol.asyncIterator]: () => iterator };
    } finally {
      await iterator.return?.();
    }
  }
  return { head, parts: parts() };
}
