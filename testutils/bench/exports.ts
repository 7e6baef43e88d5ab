// `npm run bench exports -- [--events N] [--keep DIRECTORY]`: the peak memory of `qed verify OLD
// NEW`. The second log is rebuilt without one event, which is the most expensive case: every event
// is matched by content, and the older file is read twice. Exits with 1 if the target is missed.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { describeMachine, measure, megabytes, report } from './machine.ts';
import { qedPost, startQed } from './servers.ts';
import { nextEvent, textOf } from './workload.ts';

const PEAK_BYTES_MAX = 1e9;
const REQUEST_EVENTS = 1_000;

const { values } = parseArgs({
  options: { events: { type: 'string', default: '1000000' }, keep: { type: 'string' } },
});
const count = z.coerce.number().int().min(2).parse(values.events);

function bulk(texts: readonly string[]): Buffer {
  return qedPost(
    '/events/bulk',
    JSON.stringify({ events: texts.map((event) => ({ event, tenant: 'acme' })) }),
  );
}

await withProcesses(async (processes, directory) => {
  // A later run with the same directory uses these files again.
  const kept = join(values.keep ?? directory, `exports-${count}`);
  const key = join(kept, 'key.pem');
  const files = ['old.ndjson', 'new.ndjson'].map((name) => join(kept, name));
  mkdirSync(kept, { recursive: true });
  if (!existsSync(key)) createKeyFiles(key, { name: 'example.org/bench', type: LOG_KEY });
  const original = await startQed(processes, join(directory, 'original'), ['--private-key', key]);
  const rebuilt = await startQed(processes, join(directory, 'rebuilt'), ['--private-key', key]);

  if (!files.every(existsSync)) {
    for (let sent = 0; sent < count; sent += REQUEST_EVENTS) {
      const texts = Array.from({ length: Math.min(REQUEST_EVENTS, count - sent) }, () => textOf(nextEvent()));
      await sendAll(original, 1, [bulk(texts)].values());
      await sendAll(rebuilt, 1, [bulk(sent === 0 ? texts.slice(1) : texts)].values());
    }
    await sendAll(rebuilt, 1, [bulk([textOf(nextEvent())])].values());
    for (const [at, { run, url }] of [original, rebuilt].entries()) {
      const search = run(['search', '-e', url, '--tenant=acme', '--timeout=10m', '--save', files[at]!]);
      assert.equal(await search.ended, 0, search.output());
    }
  }
  for (const { stop } of [original, rebuilt]) await stop('SIGKILL');

  console.log(`${describeMachine()}, two files of ${megabytes(statSync(files[0]!).size)}`);
  const command = original.run(['verify', ...files, '--trust', `${key}.pub`]);
  const { peak, text, stdout } = await measure(command, 2 * count, 1);
  assert.match(stdout, /^1 event was removed\n/);
  console.log(text);
  report(`peak memory: ${megabytes(peak)}`, 'at most 1 GB', peak <= PEAK_BYTES_MAX);
});
