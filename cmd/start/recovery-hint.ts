// The command that a node prints if its data directory is empty, but its archive is not.
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { shellQuote } from '../../src/core/crypto/shell-quote.ts';
import type { ArchivedLog } from '../../src/server/runtime/startup/new-log.ts';
import { type StartFlags } from './flags.ts';

const ALTERNATIVES = 'Check that the disk is mounted. A new log needs another --archive.';

/** The command comes last, so that it can be copied. It writes the new key to where it is run. */
export function recoveryHint(log: ArchivedLog, flags: StartFlags, env = process.env): string {
  const configured = env['QED_RECOVER_COMMAND'];
  if (configured) return `${ALTERNATIVES} If the data is lost, run: ${configured}`;
  const [, name = log.origin ?? 'qed.local/log', last = '1'] =
    /^(.*)\/(\d{1,3})$/.exec(log.origin ?? '') ?? [];
  const generation = Number(last) + 1;
  const origin = ['--origin', `${name}/${generation}`];
  const keyFile = `log_key-${generation}.pem`;
  // After an earlier recovery, only the trust file has the past keys.
  const trust = env['QED_TRUST'] ?? (last === '1' ? log.vkey : undefined);
  const archive = locate(flags.archive!);
  const generate = ['qed', 'generate', 'keypair', ...origin, '-o', keyFile];
  const recover = [
    ['qed', 'recover', '-p', resolve(flags.path)],
    flags.raftpath === undefined ? [] : ['--raftpath', resolve(flags.raftpath)],
    flags['cache-size'] === undefined ? [] : ['--cache-size', flags['cache-size']],
    ['-y', keyFile, ...origin, '--trust', trust === undefined ? 'trust.txt' : locate(trust)],
    ['--from', archive, '--archive', archive, '--accept-data-loss'],
  ].flat();
  // A repeated command keeps the key, which is never overwritten, and resumes the recovery.
  const command = [generate, recover].map((words) => words.map(shellQuote).join(' ')).join('; ');
  const first = trust === undefined ? "save the log's current trust file or vkey as trust.txt, and " : '';
  return `${ALTERNATIVES} If other nodes have the log, join them with --join-addr. If the data is lost, ${first}continue under a new signing key (or your standby key): ${command}`;
}

/** Makes a path absolute, because the operator's working directory may not be the node's. */
function locate(value: string): string {
  return existsSync(value) ? resolve(value) : value;
}
