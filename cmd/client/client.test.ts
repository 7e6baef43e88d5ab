// Golden transcripts of `qed client`. Each testdata file is a session against a new server with a
// fixed key and clock, so digests are deterministic. Regenerate with UPDATE_TRANSCRIPTS=1 and
// review the diff.
//
//   # a remark
//   $ qed client …        runs it; lines of standard error begin with "! ", and the last line is
//                         the exit code unless that is 0
//   $ qed client … < FILE
//   $ write FILE TEXT     makes a file; \n is a newline, and ' is a double quote
//   $ cat FILE
//
// In arguments that begin with a brace, ' is a double quote too.
//
// $URL, $VKEY, $OTHER_VKEY (of another log) and $DIR stand for what differs between runs.
// $DIR/ahead.json holds heads of a longer log.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { digestOf, logTransport } from '../../testutils/fakes/log-transport.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { NOW, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';
import { useConstantSeeds } from '../../testutils/fixtures/constant-seeds.ts';

const DIRECTORY = new URL('testdata/', import.meta.url).pathname;
let drawn = 0;
const isUpdate = process.env['UPDATE_TRANSCRIPTS'] === '1';

// Inherited QED_* variables would be read as flags.
for (const name of Object.keys(process.env)) {
  if (name.startsWith('QED_')) Reflect.deleteProperty(process.env, name);
}

for (const file of readdirSync(DIRECTORY)) {
  it(file, async () => {
    useConstantSeeds();
    drawn = 0;
    const path = join(DIRECTORY, file);
    const wanted = readFileSync(path, 'utf8');
    const got = await withTestServer((log) => replay(wanted, log), { now: () => NOW });
    if (isUpdate) writeFileSync(path, got);
    else expect(got).toBe(wanted);
  });
}

/** Returns the transcript with the output of this run. */
async function replay(transcript: string, log: TestServer): Promise<string> {
  const names: [string, string][] = [
    ['$URL', log.url],
    ['$VKEY', log.vkey],
    ['$OTHER_VKEY', logTransport({ seed: 2 }).vkey],
    ['$DIR', log.directory],
  ];
  const fill = (text: string): string =>
    names.reduce((filled, [name, value]) => filled.replaceAll(name, value), text);
  const blank = (text: string): string =>
    names.reduce((left, [name, value]) => left.replaceAll(value, name), text.replaceAll(COSIGNATURE, ''));
  writeFileSync(join(log.directory, 'ahead.json'), headsAhead(log));
  const lines: string[] = [];
  for (const line of transcript.split('\n')) {
    if (line.startsWith('#')) lines.push('', line);
    if (!line.startsWith('$ ')) continue;
    const output = await runLine(words(fill(line.slice(2))), log);
    lines.push('', line, ...blank(output).split('\n').slice(0, -1));
  }
  return `${lines.join('\n').trim()}\n`;
}

/**
 * The node's cosignature, as text or JSON. Stripped because early responses may not have it yet.
 */
const COSIGNATURE = /— node0 [\w+/=]+(?:\n|\\n)/g;

/** A file with a newer head than the log has, as after a rollback. */
function headsAhead({ vkey }: TestServer): string {
  const ahead = signedLog([[digestOf('event 0'), digestOf('event 1')]]).signedSnapshot(1);
  const heads = { format: 'qed-heads/v1', heads: { [vkey]: ahead } };
  return JSON.stringify(heads);
}

/** Runs a line of the transcript, and returns its output. */
async function runLine([command, ...args]: readonly string[], { directory }: TestServer): Promise<string> {
  if (command === 'cat') return readFileSync(args[0] ?? '', 'utf8');
  if (command === 'write') {
    writeFileSync(args[0] ?? '', (args[1] ?? '').replaceAll('\\n', '\n').replaceAll("'", '"'));
    return '';
  }
  if (command !== 'qed') throw new Error(`no command ${String(command)}`);
  const at = args.indexOf('<');
  const stdin = at < 0 ? undefined : readFileSync(args[at + 1] ?? '');
  mkdirSync(join(directory, 'config'), { recursive: true });
  const ran = await runQed(args.slice(0, at < 0 ? undefined : at), {
    stdin,
    random: (length) => new Uint8Array(length).fill(++drawn),
    configHome: join(directory, 'config'),
    now: () => NOW + 60_000,
  });
  const errors = ran.err.replaceAll(/^/gm, '! ').replace(/! $/, '');
  return ran.out + errors + (ran.exitCode === 0 ? '' : `exit ${ran.exitCode}\n`);
}

/** Splits at spaces that are not in double quotes. */
function words(line: string): readonly string[] {
  return Array.from(line.matchAll(/"([^"]*)"|(\S+)/g), ([, quoted, bare]) => {
    const word = quoted ?? bare ?? '';
    return word.startsWith('{') ? word.replaceAll("'", '"') : word;
  });
}
