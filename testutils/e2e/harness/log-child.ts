// A single-node log writer for crash and disk-full tests.
//
// - write DIRECTORY: appends for ever, 16 records at a time, and prints the index of each record
//   when it is committed
// - fill DIRECTORY: appends until the disk is full, frees space, reopens the log, and prints
//   what happened as JSON
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { QedError } from '../../../src/core/base/errors.ts';
import { appendSingleNode, openSingleNode, readAll } from '../../fixtures/engine-cluster.ts';

/** A deterministic payload per index, so that the parent can verify it. */
export function childPayload(index: number, bytes = 40 + ((index * 7919) % 3000)): Uint8Array {
  return new Uint8Array(bytes).map((_, at) => (index * 31 + at) & 0xff);
}

async function write(directory: string): Promise<void> {
  const log = await openSingleNode(directory, { segmentBytes: 256 * 1024 });
  let at = log.status().committed;
  let next = at + 1;
  const submit = (): boolean => log.submit(childPayload(next++));
  for (let count = 0; count < 16; count++) submit();
  for (;;) {
    const committed = await log.committed(at);
    if ('missing' in committed) throw new Error('committed records are missing');
    for (const { index } of committed.records) {
      // A printed line means that the record is committed. On a pipe, this write waits until the
      // line is out. writeSync would fail if the reader is slow.
      process.stdout.write(`${index}\n`);
      submit();
    }
    if (committed.upTo % 100 < committed.upTo - at) await log.compact(committed.upTo - 50);
    at = committed.upTo;
  }
}

async function fill(directory: string): Promise<void> {
  const ballast = join(directory, 'ballast');
  const path = join(directory, 'log');
  let log = await openSingleNode(path);
  writeFileSync(ballast, new Uint8Array(256 * 1024));
  let acknowledged = 0;
  let code = '';
  while (code === '')
    await appendSingleNode(log, childPayload(acknowledged + 1, 32 * 1024)).then(
      () => (acknowledged += 1),
      (error: unknown) => (code = error instanceof QedError ? error.code : String(error)),
    );
  const isTaken = log.submit(childPayload(1));
  await log.close();
  rmSync(ballast);
  log = await openSingleNode(path);
  const kept = (await readAll(log)).length;
  await appendSingleNode(log, childPayload(1));
  const after = (await readAll(log)).length;
  await log.close();
  process.stdout.write(JSON.stringify({ acknowledged, code, isTaken, kept, after }));
}

const [command, directory] = process.argv.slice(2);
if (command === 'write' && directory !== undefined) void write(directory);
if (command === 'fill' && directory !== undefined) void fill(directory);
