// Tests run directly from the TypeScript sources.
import { availableParallelism } from 'node:os';

const shared = {
  roots: ['<rootDir>/cmd', '<rootDir>/src', '<rootDir>/agents', '<rootDir>/testutils'],
  testEnvironment: '<rootDir>/testutils/jest/environment.js',
  // The environment shares `process` between test files, so Jest must not clear it.
  testEnvironmentOptions: { globalsCleanup: 'off' },
  transform: { '\\.ts$': '<rootDir>/testutils/jest/transform.js' },
  cacheDirectory: '<rootDir>/node_modules/.cache/jest',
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
  // Packages and idle timers can keep the modules of a finished test file in memory.
  workerIdleMemoryLimit: '500MB',
  // Freeing a heap of that size can exceed the default of 500 ms on a busy machine.
  workerGracefulExitTimeout: 5000,
  // Generous, so that only a hung test times out on a busy machine.
  testTimeout: 180_000,
};
