// Validates the files in deploy/, as far as that needs no other program.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readCompose, readServices } from './harness/deployment.ts';
import { readRules } from './harness/monitoring.ts';
import { ALLOCATOR_ENV } from '../../cmd/start/allocator.ts';
import { ROOT } from '../project/sources.ts';
import { optionsOf, read, testDeployment } from './deploy.suite.ts';

testDeployment(it, readCompose);

it('qed.json has options of qed start only', async () => {
  const known = await optionsOf('start');
  const named = Object.keys(JSON.parse(read('cluster/qed.json')) as object);
  expect(named).toContain('preset');
  expect(named.filter((name) => !known.has(name))).toEqual([]);
  expect(read('cluster/qed.service')).toMatch('ExecStart=/usr/bin/env qed start --config /etc/qed/qed.json');
});

it('the proxy of a cluster reaches each public listener, with TLS on another machine', () => {
  expect(JSON.parse(read('cluster/qed.json'))).toMatchObject({ 'public-addr': ':8880', 'log-access': true });
  expect(readServices()['proxy']!.environment['NODE_ADDR']).toBe('node0:8880 node1:8880 node2:8880');
  const guide = read('cluster/README.md');
  expect(guide).toMatch(/^NODE_ADDR="(?:https:\/\/node\d\.example\.org:8880[ "]){3}$/m);
  expect(guide).toMatch(/^NODE_HEALTH_ADDR="(?:https:\/\/node\d\.example\.org:8800[ "]){3}$/m);
  expect(read('cluster/qed-proxy.service')).toContain('\nEnvironment=SSL_CERT_FILE=/etc/qed-proxy/ca.pem\n');
});

it.each(['cluster/README.md', '../docs/guides/hardening.md', '../docs/guides/cluster.md'])(
  '%s gives an application no key that reads every tenant at once',
  (page) => {
    const scopes = Array.from(read(page).matchAll(/ shop --scope ([\w,]+)/g), ([, scope]) => scope);
    expect(new Set(scopes)).toEqual(new Set(['application']));
  },
);

it('the systemd sandbox allows listing interfaces and writing the archive', () => {
  expect(read('cluster/qed.service')).toMatch(/^RestrictAddressFamilies=.*\bAF_NETLINK\b/m);
  expect(read('cluster/qed.service')).toMatch(/^ReadWritePaths=-\/mnt\/archive$/m);
});

it('the image, the systemd unit and the scale guide give the allocator the same settings', () => {
  const settings = Object.entries(ALLOCATOR_ENV)
    .map((pair) => pair.join('='))
    .join(' ');
  expect(read('Dockerfile')).toContain(`\nENV ${settings}\n`);
  expect(read('cluster/qed.service')).toContain(`\nEnvironment=${settings}\n`);
  expect(read('../docs/guides/scale.md')).toContain(settings);
});

it('each alert has a runbook section', () => {
  const rules = readRules();
  const page = readFileSync(join(ROOT, 'docs/reference/alerts.md'), 'utf8');
  const headings = Array.from(page.matchAll(/^#+ (Qed\w+)\n\n\S/gm), ([, name]) => name!);
  expect(headings).toEqual(rules.map(({ alert }) => alert));
  for (const { alert, annotations } of rules)
    expect(annotations.runbook).toBe(`docs/reference/alerts.md#${alert.toLowerCase()}`);
});

it.each([
  ['feed', 'Feeds'],
  ['relay', 'Relay'],
])(
  'Compose and systemd run qed %s with options that exist, and only its own secrets',
  async (command, heading) => {
    const known = await optionsOf(command);
    const [service] = readCompose(command);
    const unit = read(`cluster/qed-${command}.service`);
    const guide = new RegExp(`^## ${heading}$[^]*?^## `, 'm').exec(read('cluster/README.md'))![0];
    const names = Array.from(
      [...service!.args, unit, ...guide.match(/QED_\w+/g)!].join(' ').matchAll(/(?:--|QED_)([\w-]+)/g),
      ([, name]) => name!.toLowerCase().replaceAll('_', '-'),
    );
    expect(names.filter((name) => !known.has(name))).toEqual([]);
    expect(service!.env).toEqual({});
    expect(service!.keyFiles).toEqual(['./keys/trust.txt']);
    expect(readServices()[command]!['env_file']).toMatchObject([{ path: `.env.${command}` }]);
    expect(unit).toContain(`\nEnvironmentFile=/etc/qed-${command}/environment\n`);
    expect(unit).toMatch(/^DynamicUser=yes$/m);
    expect(unit.includes(`\nStateDirectory=qed-${command}\n`)).toBe(unit.includes('--state-dir'));
    const port = service!.args[service!.args.indexOf('--metrics-addr') + 1]!;
    expect(read('cluster/prometheus.yaml')).toContain(`'${command}${port}'`);
  },
);
