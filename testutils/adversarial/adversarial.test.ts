// An attacker without any key controls the network and all saved files. Whatever it does, a result
// is true of the real log or it is not a success, and no evidence convicts the honest log.
import { existsSync } from 'node:fs';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ARCHIVE_SCENARIOS } from './archive-scenarios.ts';
import { COMMAND_SCENARIOS } from './command-scenarios.ts';
import { sweepEvidence } from './evidence.ts';
import { FILE_SCENARIOS, sweepFile } from './file-scenarios.ts';
import { openLogs, POLICY } from './logs.ts';
import { SDK_SCENARIOS } from './sdk-scenarios.ts';
import { IS_EXHAUSTIVE } from './selection.ts';
import { sweep, type Environment, type Violation } from './sweep.ts';

/**
 * Expected failures. Format 1 entries do not record whether a payload was stored, so an event whose
 * payload was removed in transit looks like one that was appended as a digest. The test fails when
 * one of these no longer occurs.
 */
const ACCEPTS_WITHHELD_PAYLOADS = new Set([
  'client.event',
  'client.export',
  'client.find',
  'client.find (since a time)',
  'client.follow',
  'client.list',
  'series.find',
  'qed archive',
  'qed backup create',
  'qed restore',
  'qed client export',
  'qed client find',
  'qed client list',
  'qed client tail',
  'verifyBundle (label)',
  'verifyExport (csv)',
  'verifyExport (ndjson)',
]);

const SCENARIOS = [...SDK_SCENARIOS, ...COMMAND_SCENARIOS, ...ARCHIVE_SCENARIOS];

let environment: Environment;

beforeAll(async () => {
  // Hundreds of copies are written with fsync, which is free in memory.
  const directory = await mkdtemp(join(existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'qed-test-'));
  environment = { logs: await openLogs(), directory, policyPath: join(directory, 'policy') };
  await writeFile(environment.policyPath, POLICY);
});

afterAll(async () => {
  await environment.logs.close();
  await rm(environment.directory, { recursive: true, force: true });
});

const nameOf = ({ operation, variant }: { operation: string; variant?: string }): string =>
  variant === undefined ? operation : `${operation} (${variant})`;

function expectInvariant(name: string, violations: readonly Violation[]): void {
  const isListed = ACCEPTS_WITHHELD_PAYLOADS.has(name);
  const unexpected = violations.filter(({ finding }) => !isListed || finding !== 'withheld payload');
  expect(unexpected.map(({ finding, detail }) => `${finding}: ${detail}`)).toEqual([]);
  expect({ hasExpectedFailure: violations.length > 0 }).toEqual({ hasExpectedFailure: isListed });
}

describe('behind an adversarial proxy', () => {
  for (const scenario of SCENARIOS)
    it.each(scenario.profiles)(
      `${nameOf(scenario)}, trust: %s`,
      async (profile) => {
        expectInvariant(nameOf(scenario), await sweep(environment, scenario, profile));
      },
      IS_EXHAUSTIVE ? 1_800_000 : undefined,
    );
});

it('no evidence made of genuine responses convicts the log', async () => {
  expect(await sweepEvidence(environment)).toEqual([]);
});

describe('with an edited file', () => {
  for (const scenario of FILE_SCENARIOS)
    it(nameOf(scenario), async () => {
      expectInvariant(nameOf(scenario), await sweepFile(environment, scenario));
    });
});
