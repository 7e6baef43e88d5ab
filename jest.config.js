// Tests run directly from the TypeScript sources, as ES modules.
import { availableParallelism } from 'node:os';

const ROOT = import.meta.dirname;

/** Tests of assembled nodes, agents and commands. All other test files are unit tests. */
const E2E = [
  `${ROOT}/{agents,cmd}/**/*.test.ts`,
  `${ROOT}/src/{features,gateway,node,pino,server,tools}/**/*.test.ts`,
  `${ROOT}/testutils/{adversarial,chaos,compatibility,e2e,model,sim,vectors}/**/*.test.ts`,
  '**/*{.e2e,.process,cluster,crash}.test.ts',
];

const shared = {
  roots: ['<rootDir>/cmd', '<rootDir>/src', '<rootDir>/agents', '<rootDir>/testutils'],
  testEnvironment: '<rootDir>/testutils/jest/environment.js',
  runtime: '<rootDir>/testutils/jest/runtime.js',
  transform: {},
};

export default {
  projects: [
    { ...shared, displayName: 'unit', testMatch: ['**/*.test.ts', ...E2E.map((glob) => `!${glob}`)] },
    { ...shared, displayName: 'e2e', testMatch: E2E },
  ],
  globalSetup: './testutils/jest/global-setup.js',
  testSequencer: './testutils/jest/slowest-first.js',
  reporters: ['default', './testutils/jest/cpu-time.js', 'summary', './testutils/jest/skipped-reporter.js'],
  coverageProvider: 'v8',
  collectCoverageFrom: ['{agents,cmd,src}/**/*.ts', '!**/*.{test,suite}.ts'],
  coverageReporters: ['text-summary', 'lcov'],
  // More than there are cores, because many tests wait for timers and child processes.
  maxWorkers: availableParallelism() + 2,
  // Workers never unload test files.
  workerIdleMemoryLimit: '1GB',
  // Freeing a heap of that size can exceed the default of 500 ms on a busy machine.
  workerGracefulExitTimeout: 5000,
  // Generous, so that only a hung test times out on a busy machine.
  testTimeout: 180_000,
};
