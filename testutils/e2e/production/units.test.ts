// The systemd units and the Compose file of one machine must describe the same services.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { z } from 'zod';
import { ROOT } from '../../project/sources.ts';
import { COMPOSE_FILE } from './instructions.ts';

const read = (path: string): string => readFileSync(join(ROOT, 'deploy', path), 'utf8');
const service = z.object({
  command: z.coerce.string().default(''),
  env_file: z.array(z.object({ path: z.string() })).default([]),
  environment: z.unknown(),
  volumes: z.array(z.string()),
  mem_limit: z.string().optional(),
  working_dir: z.string().optional(),
  restart: z.string().default('no'),
  healthcheck: z.object({ test: z.array(z.string()), interval: z.string().optional() }).optional(),
  ports: z.array(z.string()).optional(),
  network_mode: z.string().optional(),
  depends_on: z.unknown().optional(),
});
const { services } = z
  .object({ services: z.record(z.string(), service) })
  .parse(parse(COMPOSE_FILE, { merge: true }));
const names = Object.keys(services).filter((name) => services[name]!.restart !== 'no');

/** The words of every line that has this setting. */
function setting(unit: string, key: string): string[] {
  const lines = read(`systemd/${unit}`).split('\n');
  return lines.flatMap((line) => (line.startsWith(`${key}=`) ? line.slice(key.length + 1).split(' ') : []));
}

/** The command of a unit, with its variables as flags. */
function unitCommand(name: string): string {
  const flags = setting(`qed-${name}.service`, 'Environment').flatMap((pair) => {
    const [, variable, value] = /^QED_(?!TRUST|SOLE_WRITER)(\w+)=(.*)/.exec(pair) ?? [];
    return variable ? [`--${variable.toLowerCase().replaceAll('_', '-')}`, value] : [];
  });
  return [...setting(`qed-${name}.service`, 'ExecStart').slice(2), ...flags].join(' ');
}

/** Omits what must differ: directories, the interface to listen on, and the syntax of variables. */
function comparable(command: string): string {
  return command
    .replace(/^export QED_ENDPOINT=\S+ /, '')
    .replaceAll(
      /^exec qed |:\?[a-z ]+|["${}]|127\.0\.0\.1| --(http|mgmt)-addr :\d+|%d\/|\/etc\/qed\/node\//g,
      '',
    )
    .replace(/--state-dir \S+/, '--state-dir');
}

it('the target starts the services of the Compose file', () => {
  expect(setting('qed.target', 'Wants')).toEqual(names.map((name) => `qed-${name}.service`));
});

it('the node is a sole writer under both supervisors, whatever its folder says', () => {
  expect(services['node']!.environment).toHaveProperty('QED_SOLE_WRITER', 'true');
  expect(setting('qed-node.service', 'Environment')).toContain('QED_SOLE_WRITER=true');
});

describe.each(names.filter((name) => name !== 'proxy'))('%s', (name) => {
  const { command } = services[name]!;

  it('has the same command under both supervisors', () => {
    expect(comparable(unitCommand(name))).toBe(comparable(command));
  });

  it('listens where the proxy expects it', () => {
    const [, port] = /(?:public|metrics)-addr :(\d+)/.exec(command)!;
    const variable = `${name.toUpperCase()}_ADDR`;
    expect(services['proxy']!.environment).toHaveProperty(variable, `${name}:${port}`);
    expect(read('Caddyfile')).toContain(`{$${variable}:127.0.0.1:${port}}`);
  });
});

it.each(names)('%s gets only its own secrets and data', (name) => {
  const unit = `qed-${name}.service`;
  const { env_file: files, volumes } = services[name]!;
  const shared = ['node', 'backup', 'audit'].includes(name) ? ['archive'] : [];
  const paths = [...shared, name].map((file) => `/etc/qed/${file}.env`);
  expect(files.map(({ path }) => path)).toEqual(paths);
  expect(setting(unit, 'EnvironmentFile')).toEqual(paths);
  const folder = `/etc/qed/${name === 'node' ? 'node' : 'trust'}`;
  for (const credential of setting(unit, 'LoadCredential')) expect(credential).toContain(`:${folder}/`);
  for (const volume of volumes)
    expect([name, `${name}-tmp`, folder, '/etc/qed-ca', './Caddyfile']).toContain(volume.split(':')[0]);
  const user = [...setting(unit, 'User'), ...setting(unit, 'DynamicUser')];
  expect(user).toEqual([name === 'node' ? 'qed' : 'yes']);
});

it.each(names.filter((name) => name !== 'node'))('the dynamic user of %s has a home directory', (name) => {
  expect(setting(`qed-${name}.service`, 'Environment')).toContainEqual(expect.stringMatching(/^HOME=\//));
});

it.each(['qed', 'setup'])('the commands of %s work in a folder of the host', (name) => {
  const { volumes, working_dir: directory } = services[name]!;
  expect(volumes).toContain(`/root/qed-files:${directory}`);
});

it('another project shares no folder, image or port with the default one', () => {
  const staging = read('compose.yaml')
    .replaceAll(/^ *#.*/gm, '')
    .replaceAll('${COMPOSE_PROJECT_NAME}', 'staging');
  expect(staging).not.toMatch(
    /path: '?\/etc\/qed|[ ']\/(etc|root)\/qed[^\s:]*:|image: qed|ports: .*[':]\d+:\d/,
  );
});

it('limits the memory of the proxy under both supervisors', () => {
  const { mem_limit: limit, environment } = services['proxy']!;
  expect([limit, ...setting('qed-proxy.service', 'MemoryMax')]).toEqual(['768m', '768M']);
  expect(environment).toHaveProperty('GOMEMLIMIT', '400MiB');
  expect(setting('qed-proxy.service', 'Environment')).toContain('GOMEMLIMIT=400MiB');
});

it.each(['relay', 'feed'])('up --wait needs %s to respond, but not to reach the application', (name) => {
  expect(services[name]!.healthcheck?.test.slice(-2)).toEqual(['/qed/dist/bin/health-probe.js', '/livez']);
});

it("the proxy sends only the health URL to the node's private listener, which alone is published", () => {
  const { command, ports } = services['node']!;
  expect(command).toContain('--http-addr :8800');
  expect(services['proxy']!.environment).toHaveProperty('NODE_HEALTH_ADDR', 'node:8800');
  expect(read('Caddyfile').match(/^.*\{\$.*:8800\}/gm)).toEqual([
    '\t\treverse_proxy @of_nodes {$NODE_HEALTH_ADDR:127.0.0.1:8800}',
  ]);
  expect(ports).toEqual([expect.stringMatching(/:8800$/)]);
});

it.each(names.filter((name) => name !== 'proxy'))('up --wait notices within 5 s that %s is ready', (name) => {
  expect(services[name]!.healthcheck?.interval).toBe('5s');
});

it('the relay finds the address in relay.env through ordinary DNS, or else uses the private one', () => {
  const { command, environment } = services['relay']!;
  expect(environment).not.toHaveProperty('QED_ENDPOINT');
  expect(command).toContain('export QED_ENDPOINT="$${QED_ENDPOINT:-http://node:8800}";');
  expect(COMPOSE_FILE).not.toMatch(/\b(?:aliases|extra_hosts|links|hostname):/);
});

it('a command starts while the node is stopped', () => {
  const { network_mode: mode, depends_on: others, environment } = services['qed']!;
  expect([mode, others]).toEqual([undefined, undefined]);
  expect(environment).toMatchObject({
    QED_ENDPOINT: 'http://node:8800',
    QED_MGMT_ENDPOINT: 'http://node:8700',
  });
  expect(services['node']!.command).toContain('--mgmt-addr :8700');
});

it('every variable of the Compose file has a default, without which Compose would warn', () => {
  expect(COMPOSE_FILE.match(/(?<!\$)\$\{\w+\}/g)).toBeNull();
});

it("whatever opens the bucket can read the certificate of the bucket's CA", () => {
  for (const name of ['node', 'backup', 'audit', 'qed', 'setup'])
    expect(services[name]!.volumes).toContain('/etc/qed-ca:/etc/qed-ca:ro');
  expect(services['setup']!.environment).toContain('AWS_CA_BUNDLE');
});
