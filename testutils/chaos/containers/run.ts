// `npm run chaos containers`: installs the chart per its README, with TLS and an archive, and
// runs docs/guides/kubernetes.md verbatim under load. After each procedure the cluster must be
// healthy, and have every acknowledged event once. Needs root, iproute2 and Helm.
//
//   --compose            compose.yaml and docs/guides/compose.md instead
//   --only "key|quorum"  the procedures whose headings match
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { proceduresOf } from '../runbooks/parse-runbook.ts';
import { Compose } from './compose.ts';
import { Kubernetes } from './kubernetes.ts';
import { Load } from './load.ts';
import { eventually, execute, Runtime } from './runtime.ts';

/** The network namespace is private, so the port is free. */
const CONTROL = new URL('http://127.0.0.1:6443');
const NODES = [0, 1, 2, 3, 4];
const ROLES = ['store', 'publisher', 'auditor', 'monitor'];
const RESUME = 'Resume the log';
const SHELL_FUNCTIONS = `
  call() { printf '%s\\0' "$@" | curl -fsS --noproxy '*' -H "bootstrap: $QED_BOOTSTRAP_NODE" --data-binary @- ${CONTROL.href}; }
  kubectl() { call kubectl "$@"; }; helm() { call helm "$@"; }; docker() { call docker "$@"; }
  qed() { ${process.execPath} ${ROOT}/dist/bin/qed "$@"; }; sudo() { "$@"; }`;
const statusOutput = z.object({
  nodes: z.array(z.object({ role: z.string() })),
  agents: z.array(z.object({ isConfirmed: z.boolean() })),
  warnings: z.array(z.object({ message: z.string() })),
});

const { values } = parseArgs({ options: { compose: { type: 'boolean' }, only: { type: 'string' } } });
if (process.pid !== 1) process.exit(await withTempDir((path) => Promise.resolve(runIsolated(path))));
// Process 1 ignores signals that it does not handle.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const directory = process.env['HOME']!;
process.chdir(directory);
const runtime = new Runtime(directory);
const cluster = values.compose ? new Compose(runtime) : new Kubernetes(runtime);
const load = new Load();
const guide = readScripts(`docs/guides/${values.compose ? 'compose' : 'kubernetes'}.md`);
const qed = (...args: string[]): Promise<string> => cluster.exec(cluster.nodeName(0), ['qed', ...args]);

await install();
const apiKey = (await cluster.exec(cluster.nodeName(0), ['printenv', 'QED_API_KEY'])).trim();
const scheme = values.compose ? 'http' : 'https';
void load.run(() => cluster.endpoints().map((name) => `${scheme}://${runtime.addressOf(name)}:8800`), apiKey);
await check('Install');
for (const [heading, script] of guide) {
  if (script === '' || heading === RESUME || !new RegExp(values.only ?? '').test(heading)) continue;
  await perform(heading, script);
  await check(heading);
}
process.exit(0);

/** Runs this tool as process 1 of new namespaces, so that nothing outlives it. */
function runIsolated(home: string): number {
  const flags = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
  const self = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
  const { status } = spawnSync('unshare', [...flags, ...self], {
    stdio: 'inherit',
    env: { ...process.env, HOME: home },
  });
  if (status !== 0) spawnSync('sh', ['-c', 'tail -n 15 *.log'], { cwd: home, stdio: 'inherit' });
  return status ?? 1;
}

function report(line: string): void {
  console.log(`${process.uptime().toFixed(0).padStart(5)} s  ${line}`);
}

/** The commands of a page, by heading. */
function readScripts(page: string): ReadonlyMap<string, string> {
  const procedures = proceduresOf(readFileSync(join(ROOT, page), 'utf8'));
  return new Map(
    procedures.map(({ heading, steps }) => [heading, steps.map((one) => one.commands).join('')]),
  );
}

function runScript(script: string): Promise<string> {
  return execute(['timeout', '600', 'bash', '-ec', `${SHELL_FUNCTIONS}\n${script}`]);
}

/** Serves the shell functions, and Helm's lookups. */
function serveControl(): void {
  createServer((request, response) => {
    if (cluster instanceof Compose) cluster.bootstrapNode = request.headersDistinct['bootstrap']?.[0];
    else if (request.method === 'GET') {
      const found = cluster.resource(new URL(request.url!, CONTROL).pathname);
      response
        .writeHead(found ? 200 : 404, { 'content-type': 'application/json' })
        .end(JSON.stringify(found));
      return;
    }
    text(request)
      .then(async (body) => response.end(await cluster.command(body.split('\0').slice(0, -1))))
      .catch((error: unknown) => {
        report(
          `  ${String(error)
            .replace(/nsenter .*=\S+ /, '')
            .trim()}`,
        );
        response.writeHead(500).end();
      });
  }).listen(Number(CONTROL.port), CONTROL.hostname);
}

async function install(): Promise<void> {
  const readme = readScripts('deploy/cluster/README.md');
  mkdirSync('deploy/cluster', { recursive: true });
  if (values.compose) {
    await runtime.connect([...NODES.map((at) => `node${at}`), ...ROLES].map((name) => [name]));
    serveControl();
    await runScript(readme.get('Containers')!);
    return;
  }
  const nodes = NODES.map((at) => [`qed-node-${at}`, `qed-node-${at}.qed-node`] as const);
  await runtime.connect([...nodes, ...ROLES.map((role) => [`qed-${role}-0`, `qed-${role}`] as const)]);
  serveControl();
  const clusters = [{ name: 'model', cluster: { server: CONTROL.origin } }];
  const contexts = [{ name: 'model', context: { cluster: 'model' } }];
  writeFileSync('kubeconfig', JSON.stringify({ clusters, contexts, 'current-context': 'model' }));
  await runScript(`qed generate certs -o . --host 127.0.0.1 ${nodes.map(([, host]) => `--host ${host}`).join(' ')}
    kubectl create secret generic tls --from-file=tls.crt=server.pem --from-file=tls.key=server_key.pem --from-file=ca.crt=ca.pem
    ${readme.get('Kubernetes')!.replace('found=true', 'found=true,tls.secret=tls,archive.existingClaim=archive')}`);
}

/** Causes the problem that a procedure solves, runs the procedure, and checks what it promises. */
async function perform(heading: string, script: string): Promise<void> {
  const deleted = cluster instanceof Kubernetes ? cluster.deleted : [];
  const before = { refused: load.refused, deleted: deleted.length };
  if (heading === 'Replace a lost volume') await cluster.loseVolume(cluster.nodeName(1));
  if (heading === 'Enlarge the volumes') await fillDisks();
  if (heading === 'Recover from quorum loss') {
    // Only the leader is sure to have every acknowledged event.
    await qed('member', 'transfer-leadership', cluster.nodeName(0));
    await Promise.all([1, 2].map((at) => cluster.loseVolume(cluster.nodeName(at))));
  }
  if (heading === 'Remove nodes' && !values.compose)
    await assert.rejects(
      cluster.command('helm upgrade --reuse-values --set nodes.count=3'.split(' ')),
      /qed member remove qed-node-3[^]*delete pvc data-qed-node-4/,
    );
  const resume = script.includes(' recover ') ? guide.get(RESUME)! : '';
  await runScript(`${values.compose ? 'cd deploy/cluster\n' : ''}${script}${resume}`);
  if (heading === 'Restart the nodes') assert.equal(load.refused, before.refused, 'refused connections');
  if (/^(Add|Remove|Enlarge) /.test(heading))
    assert.deepEqual(
      deleted.slice(before.deleted).filter((name) => !/node-[34]/.test(name)),
      [],
    );
}

/** One full node leaves the service. When all are full, they stay in it for reads and erasures. */
async function fillDisks(): Promise<void> {
  async function fill(index: number): Promise<void> {
    const name = cluster.nodeName(index);
    const { blocks, bfree, bsize } = statfsSync(await runtime.volume(`data-${name}`));
    await runtime.resize(`data-${name}`, (blocks - bfree) * bsize + 2 ** 23);
    await eventually(`${name} is full`, async () => !(await runtime.probe(name, 8600, '/readyz')));
  }
  const { version } = z
    .object({ version: z.int() })
    .parse(JSON.parse(await qed('add', 'personal', '--json')));
  await fill(2);
  await eventually('the full node has left the service', () => cluster.endpoints().length === 2);
  await Promise.all([0, 1].map(fill));
  await sleep(5_000);
  await eventually('all nodes are in the service', () => cluster.endpoints().length === 3);
  assert.match(await qed('search', 'personal'), /personal/);
  await qed('erase', '--version', String(version), '--reason', 'request');
}

async function check(heading: string): Promise<void> {
  const before = load.acknowledged;
  await eventually('appends succeed', () => load.acknowledged > before + 2);
  await eventually('the cluster is healthy, and its agents are confirmed', async () => {
    const { nodes, agents, warnings } = statusOutput.parse(JSON.parse(await qed('status', '--json')));
    for (const { message } of warnings) report(`  warning: ${message}`);
    assert.equal(nodes.filter(({ role }) => role !== 'learner').length, heading === 'Add nodes' ? 5 : 3);
    assert.equal(agents.filter(({ isConfirmed }) => isConfirmed).length, 3);
    return true;
  });
  const { acknowledged } = load;
  const found = await qed('search', 'load', '--order', 'asc');
  const numbers = Array.from(found.matchAll(/load-(\d+)/g), ([, number]) => Number(number));
  assert.deepEqual(
    numbers.filter((one) => one < acknowledged),
    Array.from({ length: acknowledged }, (_, at) => at),
  );
  report(`${heading}: all ${acknowledged} acknowledged events are in the log once`);
}
