// Validates deploy/: every command and flag must exist, and each secret must reach only the
// services that need it.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { z } from 'zod';
import { run } from '../../cmd/main.ts';
import { readCompose, readManifests, readPods, renderChart, type Workload } from './harness/deployment.ts';
import { findProgram, itWith } from './harness/find-program.ts';
import { captureOutput } from '../fixtures/capture-output.ts';
import { withTempDir } from '../fixtures/temp.ts';

const ROOT = join(import.meta.dirname, '..', '..');
const HELM = 'go install helm.sh/helm/v3/cmd/helm@latest';

function read(name: string): string {
  return readFileSync(join(ROOT, 'deploy', name), 'utf8');
}

/** The options of a command, read from its help. */
async function optionsOf(command: string): Promise<ReadonlySet<string>> {
  const help = await captureOutput(async () =>
    expect(await run([...command.split(' '), '--help'])).toBeUndefined(),
  );
  expect(help).toMatch(`qed ${command}\n`);
  return new Set(Array.from(help.matchAll(/--([\w-]+)/g), ([, name]) => name!));
}

const commandOf = ({ args }: Workload): string => args.slice(0, args[0] === 'agent' ? 2 : 1).join(' ');

const deployments = [
  { file: 'compose.yaml', its: it, parts: readCompose },
  { file: 'the chart', its: itWith('helm', HELM), parts: () => readPods(renderChart('found=true')) },
];

describe.each(deployments)('$file', ({ its, parts }) => {
  its('runs three nodes, a store and the three agents, with options that exist', async () => {
    const found = parts();
    expect(found.map(commandOf).sort()).toEqual([
      ...['agent auditor', 'agent monitor', 'agent publisher'],
      ...['start', 'start', 'start', 'store'],
    ]);
    const known = new Map<string, ReadonlySet<string>>();
    for (const one of found) {
      const command = commandOf(one);
      if (!known.has(command)) known.set(command, await optionsOf(command));
      const flags = one.args.filter((word) => word.startsWith('--')).map((word) => word.slice(2));
      const variables = Object.keys(one.env).map((name) => name.slice(4).toLowerCase().replaceAll('_', '-'));
      const unknown = [...flags, ...variables].filter((name) => !known.get(command)!.has(name));
      expect([one.name, unknown]).toEqual([one.name, []]);
      expect(flags.length).toBeGreaterThan(2);
    }
  });

  its('exposes log secrets only to nodes, and the store key only to other services', () => {
    for (const one of parts()) {
      const secrets = Object.values(one.env).filter((value) => /^\$QED_\w+_KEY$/.test(value));
      const isNode = commandOf(one) === 'start';
      const readKey = commandOf(one) === 'agent auditor' ? ['$QED_AUDITOR_KEY'] : [];
      expect([one.name, secrets]).toEqual([
        one.name,
        [isNode ? '$QED_API_KEY' : '$QED_STORE_KEY', ...readKey],
      ]);
      const isPrivate = (file: string): boolean => !file.endsWith('.pub');
      expect([one.name, one.keyFiles.filter(isPrivate).length]).toEqual([one.name, isNode ? 1 : 0]);
    }
  });
});

const everything = [
  'found=true',
  'monitoring.operator=true',
  'monitoring.dashboard=true',
  'engine=etcd,etcd.endpoints={https://etcd:2379},etcd.tlsSecret=tls,etcd.clientCertificate=true',
  'engine=etcd,etcd.endpoints={http://etcd:2379},etcd.allowHttp=true',
  'etcd.authSecret=auth,archive.existingClaim=archive,nodes.serviceAccountName=qed',
  'secrets.logKeyEncrypted=true',
];

itWith('helm', HELM)('the chart passes lint, includes alert rules, and enforces required values', () => {
  const flags = ['--set', 'origin=example.org/audit,vkey=v,monitoring.operator=true'];
  const output = execFileSync(findProgram('helm')!, [
    'lint',
    '--strict',
    join(ROOT, 'deploy', 'chart'),
    ...flags,
  ]);
  expect(output.toString()).toMatch('0 chart(s) failed');
  const rules = readManifests(renderChart(...everything)).find(
    (one) => z.object({ kind: z.literal('PrometheusRule') }).safeParse(one).success,
  );
  expect(rules).toMatchObject({ spec: parse(read('chart/monitoring/rules.yaml')) as object });
  expect(() => renderChart('vkey=')).toThrow(/vkey: give the line/);
});

itWith('helm', HELM)(
  'the chart forms a cluster before any node is ready, and restarts only on liveness',
  () => {
    const probe = (path: string) => ({ httpGet: { path, port: 'metrics' } });
    const probes = {
      startupProbe: probe('/livez'),
      livenessProbe: probe('/livez'),
      readinessProbe: probe('/readyz'),
    };
    const manifest = z.looseObject({ kind: z.string(), metadata: z.object({ name: z.string() }) });
    const all = readManifests(renderChart('found=true')).map((one) => manifest.parse(one));
    const ofNodes = (expected: string) =>
      all.find(({ kind, metadata }) => kind === expected && metadata.name.endsWith('-node'));
    expect(ofNodes('StatefulSet')).toMatchObject({ spec: { podManagementPolicy: 'Parallel' } });
    expect(ofNodes('Service')).toMatchObject({ spec: { publishNotReadyAddresses: true } });
    for (const set of all.filter(({ kind }) => kind === 'StatefulSet'))
      expect(set).toMatchObject({ spec: { template: { spec: { containers: [probes] } } } });
  },
);

itWith(findProgram('helm') ? 'kubernetes-validate' : 'helm', 'install helm and kubernetes-validate')(
  'the rendered chart matches the Kubernetes schemas',
  () =>
    withTempDir(async (directory) => {
      await Promise.resolve();
      const file = join(directory, 'all.yaml');
      // The validator has no schemas for the Prometheus operator's resources.
      const known = renderChart(...everything)
        .split(/^---$/m)
        .filter((one) => /^kind:/m.test(one) && !one.includes('monitoring.coreos.com'));
      expect(known.length).toBeGreaterThan(10);
      writeFileSync(file, known.join('---\n'));
      const validate = findProgram('kubernetes-validate')!;
      execFileSync(validate, ['--strict', '--quiet', file], { encoding: 'utf8' });
    }),
);

it('generated keys are excluded from git, the npm package and the image', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    for (const name of ['deploy', 'scripts', 'package.json', '.gitignore'])
      cpSync(join(ROOT, name), join(directory, name), { recursive: true });
    mkdirSync(join(directory, 'deploy', 'keys'), { recursive: true });
    for (const name of ['keys/log_key.pem', 'keys/log_key.pem.pub', '.env', '.env.nodes'])
      writeFileSync(join(directory, 'deploy', name), 'secret');
    const list = (program: string, ...args: string[]): string =>
      execFileSync(program, args, { cwd: directory, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
    list('git', 'init');
    const added = list('git', 'ls-files', '--others', '--exclude-standard');
    mkdirSync(join(directory, 'dist'));
    const built = ['bin', 'src', 'web', 'qed-client'].map((name) => `dist/${name}`);
    for (const name of [
      ...built,
      'node_modules',
      'docs',
      'README.md',
      'CHANGELOG.md',
      'SECURITY.md',
      'LICENSE',
    ])
      symlinkSync(join(ROOT, name), join(directory, name));
    list(process.execPath, 'scripts/package.js');
    const packed = list('npm', 'pack', './dist/qed', '--dry-run', '--json', '--ignore-scripts');
    for (const found of [added, packed]) {
      expect(found).toMatch('deploy/compose.yaml');
      expect(found).not.toMatch(/log_key|\.env/);
    }
  }));

it('the Docker build context contains only sources and is sufficient to build', () =>
  withTempDir(async (directory) => {
    await Promise.resolve();
    const [first, ...taken] = readFileSync(join(ROOT, '.dockerignore'), 'utf8')
      .split('\n')
      .filter((line) => line !== '' && !line.startsWith('#'));
    expect(first).toBe('*');
    const names = taken.map((line) => line.slice(1));
    expect(
      names.filter((name) => !/^(?:agents|cmd|scripts|src|LICENSE|[\w-]+(?:\.build)?\.json)$/.test(name)),
    ).toEqual([]);
    for (const name of names) cpSync(join(ROOT, name), join(directory, name), { recursive: true });
    symlinkSync(join(ROOT, 'node_modules'), join(directory, 'node_modules'));
    // Compiling takes long, and has been done before the tests.
    cpSync(join(ROOT, 'dist'), join(directory, 'dist'), { recursive: true });
    for (const script of ['scripts/build-client.js', 'scripts/build-web.js'])
      execFileSync(process.execPath, [script], { cwd: directory, stdio: 'pipe' });
  }));

it('qed.json has options of qed start only', async () => {
  const known = await optionsOf('start');
  const named = Object.keys(JSON.parse(read('qed.json')) as object);
  expect(named.filter((name) => !known.has(name))).toEqual([]);
  expect(read('qed.service')).toMatch('ExecStart=/usr/bin/env qed start --config /etc/qed/qed.json');
});

it('the systemd sandbox allows listing interfaces and writing the archive', () => {
  expect(read('qed.service')).toMatch(/^RestrictAddressFamilies=.*\bAF_NETLINK\b/m);
  expect(read('qed.service')).toMatch(/^ReadWritePaths=-\/mnt\/archive$/m);
});

itWith('helm', HELM)('the chart sizes the auditor like a node and rejects inconsistent values', () => {
  expect(renderChart('nodes.storage.size=77Gi').match(/storage: 77Gi/g)).toHaveLength(2);
  expect(renderChart('agents.auditor.storage.size=77Gi').match(/storage: 77Gi/g)).toHaveLength(1);
  expect(() => renderChart('engine=etcd')).toThrow('etcd.endpoints: required');
  expect(() => renderChart('archive.url=/tmp')).toThrow('must begin with s3://');
  expect(() => renderChart('archive.url=s3://a,archive.existingClaim=b')).toThrow('mutually exclusive');
});
