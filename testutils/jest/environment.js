// Runs tests in the process's own global object, so that test files can share loaded modules, and
// fails each test file that leaks a handle.
import { Buffer } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import process from 'node:process';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import fc from 'fast-check';
import { measureCpuTime } from './cpu-time.js';
import { watchHandles } from './leaks.js';

const REPORTER_FLUSH_MS = 110;

// The same as `testSeed()`.
fc.configureGlobal({ seed: Number(process.env['QED_SEED'] ?? 1) });

/**
 * Accepts equal byte arrays without Jest's per-element comparison. Defers all other cases.
 */
function equalBytes(a, b) {
  const areBytes = a instanceof Uint8Array && b instanceof Uint8Array && a.constructor === b.constructor;
  return areBytes && Buffer.compare(a, b) === 0 ? true : undefined;
}

/** Keeps heads out of the user's home, and apart: tests reuse log keys for different histories. */
function isolatePins() {
  process.env['XDG_CONFIG_HOME'] = join(process.env['TEST_PROGRAMS'], `config-${randomUUID()}`);
}

/** Jest's list of equality testers outlives a test file. */
let hasTester = false;

export default class ProcessEnvironment {
  global = globalThis;
  /** Jest replaces these two for each test file. */
  #console = globalThis.console;
  #exit = process.exit;
  #findLeaks;
  #testPath;
  #recordCpuTime;

  constructor(_config, { testPath }) {
    this.#testPath = testPath;
  }

  async setup() {
    this.#recordCpuTime = measureCpuTime(this.#testPath);
    // A test file can copy the environment while it loads.
    isolatePins();
    // Node's default. With Jest's 100, tests of invalid input mostly collect stack frames.
    Error.stackTraceLimit = 10;
    // The standard streams open on first use, which must not count as a leak.
    for (const stream of [process.stdout, process.stderr]) stream.write('');
    // Without workers, the reporter's flush timer is in this process and would mask a leaked timer.
    if (!process.send) await sleep(REPORTER_FLUSH_MS).then(nextTurn);
    this.#findLeaks = watchHandles();
  }

  handleTestEvent({ name }, state) {
    if (name === 'run_finish') return this.#failOnLeak(state);
    if (name === 'test_start') isolatePins();
    if (name !== 'run_start' || hasTester) return;
    globalThis.expect.addEqualityTesters([equalBytes]);
    hasTester = true;
  }

  /** Runs after the last `afterAll`. */
  async #failOnLeak({ unhandledErrors }) {
    const report = await this.#findLeaks();
    if (report) unhandledErrors.push(Object.assign(new Error(report), { stack: report }));
  }

  teardown() {
    process.emit('testFileEnd');
    this.#recordCpuTime();
    globalThis.console = this.#console;
    process.exit = this.#exit;
  }

  getVmContext() {
    return null;
  }

  exportConditions() {
    return ['node'];
  }
}
