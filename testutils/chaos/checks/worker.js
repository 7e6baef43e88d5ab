// A process that runs one test file for each message. It stays alive between them, because
// starting Jest and loading the packages takes longer than most tests.
import { dirname, join } from 'node:path';
import process from 'node:process';
import { runCLI } from 'jest';
import project from '../../../jest.config.js';

/** Packages and idle timers can keep the modules of a finished test file in memory. */
const HEAP_BYTES_MAX = 800 << 20;

const config = {
  ...project.projects.find(({ displayName }) => displayName === 'fast'),
  rootDir: process.cwd(),
  testEnvironment: join(import.meta.dirname, 'environment.js'),
  transform: { '\\.ts$': join(import.meta.dirname, 'transform.js') },
  testTimeout: project.testTimeout,
  reporters: [],
  watchman: false,
};

async function run(job) {
  process.env['CHECKS_JOB'] = JSON.stringify(job);
  // Jest lists all files under its roots for each run.
  const roots = [dirname(job.file)];
  const options = {
    _: [job.file],
    config: JSON.stringify({ ...config, roots }),
    runTestsByPath: true,
    runInBand: true,
    ci: true,
  };
  const { results } = await runCLI(options, [process.cwd()]);
  const [{ failureMessage, testExecError }] = results.testResults;
  // An error outside the tests can be a leaked server or timer, which would disturb the next file.
  const isReusable = !testExecError && process.memoryUsage().heapUsed < HEAP_BYTES_MAX;
  process.send({ kind: 'end', failure: failureMessage ?? undefined, isReusable });
}

process.on('message', (job) => void run(job)).on('disconnect', () => process.exit());
