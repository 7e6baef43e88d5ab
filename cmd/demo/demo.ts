// qed demo: a temporary log with generated events and a cosigning auditor, in one process.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Command } from '../cli/command.ts';
import { createLogger, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { SUMMARIES } from '../cli/summaries.ts';

const options = {
  'http-addr': { type: 'string', describe: 'Listen address', defaultDescription: 'a free port on 127.0.0.1' },
  log: { ...logOption.log, default: 'warn' },
} as const;

export const demoCommand: Command<typeof options> = {
  command: 'demo',
  describe: SUMMARIES.demo,
  options,
  examples: [['$0 demo', 'then open the printed link; Ctrl-C deletes the log']],
  async run(flags, context) {
    // Each run has a new signing key, and the console pins one vkey per port.
    const http = readListenAddress('--http-addr', flags['http-addr'], 0);
    const stop = new AbortController();
    void waitForShutdown().then(() => stop.abort());
    process.once('SIGHUP', () => stop.abort());
    const path = mkdtempSync(join(tmpdir(), 'qed-demo-'));
    // Also runs after an error or a second signal.
    process.once('exit', () => rmSync(path, { recursive: true, force: true }));
    context.err('Generating three days of events…');
    const { runDemo } = await import('./run.ts');
    await runDemo({ path, http, logger: createLogger(flags.log), print: context.out, signal: stop.signal });
  },
};
