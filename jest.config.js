// Tests run directly from the TypeScript sources, as ES modules.
import { availableParallelism } from 'node:os';

const shared = {
  roots: ['<rootDir>/cmd', '<rootDir>/src', '<rootDir>/agents', '<rootDir>/testutils'],
  testEnvironment: '<rootDir>/testutils/jest/environment.js',
  runtime: '<rootDir>/testutils/jest/runtime.js',
  transform: {},
};

export default {
  // The file name selects the tier. See CONTRIBUTING.md.
  projects: [
    { ...shared, displayName: 'fast', testMatch: ['**/*.test.ts', '!**/*.{extended,release}.test.ts'] },
    { ...shared, displayName: 'extended', testMatch: ['**/*.extended.test.ts'] },
    { ...shared, displayName: 'release', testMatch: ['**/*.release.test.ts'] },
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
