import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { logOf } from '../../testutils/fakes/stub-log.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { addSink } from './sink.ts';

it.each([
  ['an empty sink is incomplete', '', 2],
  ['an invalid line fails', '{}\n', 1],
])('qed sink check: %s', (_name, text, expected) =>
  withTempDir(async (directory) => {
    const path = join(directory, 'snapshots.jsonl');
    writeFileSync(path, text);
    const vkey = formatVkey(logOf(1).trust.log);
    const { exitCode } = await runCommand(addSink, ['sink', 'check', `file:${path}`, '--vkey', vkey]);
    expect(exitCode).toBe(expected);
  }),
);
