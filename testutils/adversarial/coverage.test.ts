// Every SDK method, verifier and command needs an adversarial scenario, or a reason to have none.
import { flatten } from '../../cmd/cli/command-tree.ts';
import { describeCommands, run } from '../../cmd/main.ts';
import * as sdk from '../../src/client/index.ts';
import { captureOutput } from '../fixtures/capture-output.ts';
import { ADMIN_SCENARIOS } from './admin-scenarios.ts';
import { ARCHIVE_SCENARIOS } from './archive-scenarios.ts';
import { COMMAND_SCENARIOS } from './command-scenarios.ts';
import { FILE_SCENARIOS } from './file-scenarios.ts';
import { SDK_SCENARIOS } from './sdk-scenarios.ts';

const commands = (...names: string[]): string[] => names.map((name) => `qed ${name}`);

/**
 * Commands that trust the management connection. Once a command accepts a public key, it needs a
 * scenario.
 */
const MANAGEMENT = [
  'status',
  'archive repair',
  'archive skip-check',
  'member policy',
  'member remove',
  'member transfer-leadership',
];

const WITHOUT_SCENARIO: Readonly<Record<string, readonly string[]>> = {
  'claims no verification': [
    'client.info',
    'client.suggestLabels',
    'client.suggestTenants',
    ...commands('client info', 'generate', 'version', 'completion', ...MANAGEMENT),
  ],
  'is a chain query, which the find scenarios cover': ['client.tenantKey'],
  'runs the methods of the client': commands('key', 'retention'),
  'verifies only the tenant secret, like the named-tenant scenario': [
    'client.createViewerToken',
    'qed token',
  ],
  'runs in the file and evidence tests': ['verifyEvidence'],
  'is the same command as its client form': commands('add', 'verify'),
  'is the code that qed erase runs': ['client.previewErasure'],
  'writes a file that only verifyFile accepts': ['client.refresh'],
  'checks one response, and is fuzzed': ['verifyIncremental', 'verifyMembership', 'verifySignedSnapshot'],
  'works on local data or through the management connection': commands('archive copy', 'rebuild', 'recover'),
  'is a server or a test tool': commands(
    'start',
    'gateway',
    'relay',
    'console',
    'cluster',
    'archive serve',
    'agent',
    'notifierstore',
    'store',
    'lab',
    'demo',
  ),
};

const helpOf = (name: string): Promise<string> => captureOutput(() => run([...name.split(' '), '--help']));

const methodsOf = (prefix: string, api: object): string[] =>
  Object.entries(api).flatMap(([name, value]) => (typeof value === 'function' ? prefix + name : []));

it('has a scenario or an exemption for every operation', async () => {
  const options = { endpoints: ['http://127.0.0.1:1'], trust: 'none' };
  const operations = [
    ...methodsOf('client.', sdk.createClient(options)),
    ...methodsOf('', sdk).filter((name) => name.startsWith('verify')),
  ];
  for (const command of await describeCommands()) {
    const isSplit = ['client', 'archive', 'member'].includes(command.path[0]!);
    const leaves = isSplit ? flatten([command]).filter((one) => one.commands.length === 0) : [command];
    operations.push(...commands(...leaves.map(({ path }) => path.join(' '))));
  }
  const covered = [
    ...SDK_SCENARIOS,
    ...ADMIN_SCENARIOS,
    ...COMMAND_SCENARIOS,
    ...ARCHIVE_SCENARIOS,
    ...FILE_SCENARIOS,
  ].map(({ operation }) => operation);
  expect([...new Set(covered), ...Object.values(WITHOUT_SCENARIO).flat()].sort()).toEqual(operations.sort());
});

it.each(MANAGEMENT)('qed %s has no public key to verify with', async (name) => {
  const help = await helpOf(name);
  expect(help).toContain('--mgmt-endpoint');
  expect(help).not.toContain('--vkey');
});
