// `npm run chaos one-machine`: runs the commands of docs/guides/production.md, with Docker Compose
// against Podman. Private namespaces give deploy/compose.yaml its own ports, folders and volumes.
// They have no network, so nothing is built or pulled in them. Needs root and rsync.
//
//   --image NAME  an image of this checkout that Podman already has
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { createServer } from 'node:http';
import { connect, createServer as createTcpServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { parseArgs, parseEnv } from 'node:util';
import {
  buildImage,
  execute,
  podman,
  PODMAN_ENV,
  provideCaddyImage,
  succeeds,
  uniqueName,
  whyNoContainers,
} from '../../e2e/harness/containers.ts';
import { DEPLOY } from '../../e2e/harness/deployment.ts';
import { KEYS, REGION, startObjectStore } from '../../e2e/harness/object-store.ts';
import { findPostgres, startPostgres } from '../../e2e/harness/postgres-server.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { ROOT } from '../../project/sources.ts';
import { proceduresOf } from '../runbooks/parse-runbook.ts';
import { eventually } from './runtime.ts';

/** Where the containers reach the bucket, the database and the application. */
const OUTSIDE = '10.9.0.1';
/** Caddy certifies this name with its own CA. */
const DOMAIN = 'audit.localhost';
const MONITORED = ['node', 'backup', 'audit', 'relay', 'feed'];
const CADDY = /image: (caddy:\S+)/.exec(readFileSync(join(DEPLOY, 'compose.yaml'), 'utf8'))![1]!;
const PAGE = 'docs/guides/production.md';
const ADAPT = 'docs/guides/one-machine.md';
const ARCHIVE = 'docs/guides/archive.md';
const RECOVERY = 'docs/guides/recovery.md';
const SOCKET = '/run/podman.sock';
/** Podman 4.3 reports success for any command of `run --rm`, so `docker` removes its container. */
const SHELL_FUNCTIONS = `exec < /dev/null
  docker() {
    shift; [ "$1" != pull ] || return 0
    local word words=() code=0
    for word; do [ "$word" = --rm ] || words+=("$word"); done
    timeout 300 docker-compose "\${words[@]}" || code=$?
    podman ps --all --quiet --filter label=com.docker.compose.oneoff=True |
      xargs -r podman rm --force --volumes > /dev/null
    return $code
  }
  ssh() { shift; "$@"; }
  git() { mkdir -p "$3/deploy"; cp compose.yaml Caddyfile "$3/deploy"; }
  qed() { '${process.execPath}' '${join(ROOT, 'dist/bin/qed')}' "$@"; }`;
/** Podman schedules health checks only under systemd, and `up --wait` needs them. */
const RUN_HEALTH_CHECKS = `while sleep 2; do
  podman ps --quiet --filter health=starting --filter health=unhealthy | xargs -rn1 podman healthcheck run
done`;
/** Podman's bridge changes its MAC address as containers come and go, which stalls connections. */
const PIN_BRIDGE = `ip monitor address | while read; do
  for n in 1 2; do ip link set podman$n address 02:00:00:00:00:0$n; done
done`;

const { values } = parseArgs({ options: { image: { type: 'string' } } });
if (process.ppid !== 1 || process.pid !== 2) process.exit(await withTempDir(runIsolated));

await bootMachine(process.env['HOME']!);
const store = await startObjectStore();
const database = await startPostgres(findPostgres()!);
await store.send('example-audit');
const application = createServer((_, response) => response.end('{"feeds":[]}'));
Object.assign(process.env, store.env, {
  AWS_ENDPOINT_URL: expose(store.env['AWS_ENDPOINT_URL']!),
  AWS_ALLOW_HTTP: 'true',
  DATABASE_URL: `${expose(database.url)}?sslmode=disable`,
});
let recorded = 0;

try {
  assert.match(await follow(PAGE, 'Start the log'), new RegExp(`https://${DOMAIN}/\\S*#`));
  // `up --wait` must return although the application is down.
  await follow(PAGE, 'Add the relay and the feed');
  application.listen(3000, OUTSIDE);
  await check('Start the log');
  await follow(PAGE, "Replace the application's secrets");
  await check("Replace the application's secrets");
  await checkIsolation();
  await checkFiles();
  await checkStaging();
  await follow(PAGE, 'Take the keys off the machine');

  await follow(PAGE, 'Upgrade');
  await check('Upgrade');

  const advice = await destroyDisk();
  await run(
    `rsync -a --no-owner --no-group qed-keys/ /etc/qed/; ${advice}; docker compose up --detach --wait --force-recreate`,
  );
  await check('An empty volume');
  await follow(PAGE, 'Take the keys off the machine');

  await run('docker compose --profile "*" down --volumes; rm -r /etc/qed');
  await follow(PAGE, 'A dead disk');
  await check('A new machine');

  await follow(RECOVERY, 'Change the signing key');
  await check('Change the signing key');
  await follow(PAGE, 'Take the keys off the machine');

  await recoverPulledSnapshot();
  await check('Recover from a backup snapshot');
} catch (error) {
  console.error(error, await run('docker compose logs --tail 15 2>&1'));
  process.exitCode = 1;
}
// The end of the namespaces would leave the containers' cgroups behind.
await succeeds(podman('rm', '--all', '--force', '--time=0'));
await Promise.all([store.close(), database.stop()]);
process.exit();

/** Saves the images, and runs this tool in new namespaces, so that nothing outlives it. */
async function runIsolated(home: string): Promise<number> {
  assert.equal(whyNoContainers(), undefined);
  const [qed, caddy] = [uniqueName(), uniqueName()];
  try {
    await (values.image === undefined ? buildImage(qed) : podman('tag', values.image, qed));
    await provideCaddyImage(CADDY, qed, caddy);
    await podman('save', '--multi-image-archive', `--output=${home}/images.tar`, qed, caddy);
  } finally {
    await podman('rmi', '--ignore', caddy, qed);
  }
  const flags = ['--net', '--mount', '--pid', '--mount-proc', '--kill-child'];
  // The shell stays as process 1, and reaps the orphans of Podman.
  const self = ['bash', '-c', '"$@"; exit', '-', process.execPath, ...process.execArgv, process.argv[1]!];
  const env = { PATH: process.env['PATH'], HOME: home, DOCKER_HOST: `unix://${SOCKET}`, qed, caddy };
  return (
    spawnSync('unshare', [...flags, ...self], { stdio: 'inherit', env: { ...env, ...PODMAN_ENV } }).status ??
    1
  );
}

async function bootMachine(home: string): Promise<void> {
  process.chdir(home);
  await run(`mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm; mkdir storage
    for top in /etc /opt /root; do
      mkdir -p /run/{upper,work}$top
      mount -t overlay -o lowerdir=$top,upperdir=/run/upper$top,workdir=/run/work$top overlay $top
    done
    rm -rf /etc/qed{,-staging} /opt/qed-staging /root/qed{,-staging}-files
    mount --bind storage /var/lib/containers
    ip link set lo up; ip address add ${OUTSIDE} dev lo
    podman load --input images.tar
    podman tag $qed docker.io/library/qed{,-staging}; podman tag $caddy docker.io/library/${CADDY}
    cp '${DEPLOY}'/{compose.yaml,Caddyfile} .`);
  spawn('podman', ['system', 'service', '--time=0', `unix://${SOCKET}`], { stdio: 'ignore' });
  for (const loop of [RUN_HEALTH_CHECKS, PIN_BRIDGE]) spawn('bash', ['-c', loop], { stdio: 'ignore' });
  await eventually('Podman listens', () => existsSync(SOCKET));
}

/** Returns a URL at which containers reach a server of the loopback interface. */
function expose(url: string): string {
  const port = Number(new URL(url).port);
  createTcpServer((socket) => pipeline(socket, connect(port, '127.0.0.1'), socket, () => undefined)).listen(
    port,
    OUTSIDE,
  );
  return url.replace('127.0.0.1', OUTSIDE);
}

function run(script: string): Promise<string> {
  return execute('bash', [
    '-eo',
    'pipefail',
    '-c',
    `${SHELL_FUNCTIONS}\n${script.replaceAll(' --build', '')}`,
  ]);
}

/** Returns each block of commands under a heading. */
function blocksOf(page: string, title: string): string[] {
  const sections = proceduresOf(readFileSync(join(ROOT, page), 'utf8').replaceAll('\n### ', '\n## '));
  const steps = sections.find(({ heading }) => heading === title)?.steps;
  assert(steps?.length, `${page} has no commands under "${title}"`);
  return steps.map(({ commands }) => commands);
}

/** Runs the commands under a heading, with this machine's values in place of the examples. */
function follow(page: string, title: string): Promise<string> {
  return run(
    blocksOf(page, title)
      .join('')
      .replaceAll('eu-west-1', REGION)
      .replaceAll('KEY_ID=…', `KEY_ID=${KEYS.accessKey}`)
      .replaceAll('ACCESS_KEY=…', `ACCESS_KEY=${KEYS.secretKey}`)
      .replaceAll('"$snapshot/"', 'backup/snapshot-*/')
      .replaceAll('root@audit.example.org:', '')
      .replaceAll('audit.example.org', DOMAIN)
      .replaceAll('https://app.example.org/', `http://${OUTSIDE}:3000/`),
  );
}

/** Records one more event. All must be in the log once, and every health URL must succeed. */
async function check(title: string): Promise<void> {
  database.sql(`SELECT qed.audit('acme', '{"action":"step.done","actor":{"id":"usr_${++recorded}"}}')`);
  await eventually('every event is in the log once', async () => {
    const found = await run('docker compose run --rm qed search --tenant acme --order asc');
    assert.deepEqual(
      found.match(/(?<=actor\.id:)usr_\d+/g),
      Array.from({ length: recorded }, (_, at) => `usr_${at + 1}`),
    );
    return true;
  });
  for (const service of MONITORED) await expectHealthy('/etc/qed', service);
  const node = await run('docker compose ps --quiet node');
  await run(`echo EDIT=${recorded} >> /etc/qed/node.env; docker compose run --rm qed status`);
  assert.equal(await run('docker compose ps --quiet node'), node, 'a command has recreated the node');
  console.log(`${process.uptime().toFixed(0).padStart(5)} s  ${title}: healthy, and no event is lost`);
}

async function expectHealthy(folder: string, service: string): Promise<void> {
  await eventually(`the health URL of ${service} in ${folder} succeeds`, async () => {
    await run(
      `. ${folder}/proxy.env; curl -sSk --fail-with-body https://$DOMAIN/health/$HEALTH_SECRET/${service}`,
    );
    return true;
  });
}

async function checkIsolation(): Promise<void> {
  const secretsOf = (file: string) =>
    Object.entries(parseEnv(readFileSync(`/etc/qed/${file}`, 'utf8')))
      .filter(([name]) => /SECRET|API_KEY|DATABASE/.test(name))
      .map(([, value]) => String(value));
  const secrets = readdirSync('/etc/qed')
    .filter((file) => file.endsWith('.env'))
    .flatMap(secretsOf);
  for (const service of [...MONITORED, 'proxy']) {
    const container = `qed-${service}-1`;
    const environment = await podman('exec', container, 'env');
    const seen = secrets.filter((secret) => environment.includes(secret));
    assert.deepEqual(new Set(seen), new Set(secretsOf(`${service}.env`)), `the secrets of ${service}`);
    const mounts = await podman(
      'inspect',
      '--format={{range .Mounts}}{{or .Name .Source}} {{end}}',
      container,
    );
    // An anonymous volume has a hexadecimal name.
    const own = new RegExp(
      `^(qed_${service}(-tmp)?|/etc/qed-ca|/etc/qed/(trust|${service})|.*/Caddyfile|[\\da-f]{64})$`,
    );
    for (const mount of mounts.split(' ')) assert.match(mount, own);
  }
}

/** A command must save files for the operator, and read those of the operator. */
async function checkFiles(): Promise<void> {
  const file = '/root/qed-files/trail.ndjson';
  await run('docker compose run --rm qed search --tenant acme --save trail.ndjson');
  assert.equal(statSync(file).uid, 0);
  const verdict = await run(`install -m 600 ${file} ${file}.copy
    docker compose run --rm qed verify trail.ndjson.copy 2>&1; rm ${file}*`);
  assert.match(verdict, /Verify: OK/);
  assert.equal(
    await podman('inspect', '--format={{.HostConfig.Memory}}', 'qed-proxy-1'),
    String(768 * 2 ** 20),
  );
}

/** A staging log beside production must serve its own events, and leave production as it is. */
async function checkStaging(): Promise<void> {
  const containers = await run('docker compose ps --quiet');
  await store.send('example-staging');
  await follow(ADAPT, 'Run a staging log');
  const found = await run(`cd /opt/qed-staging/deploy; . /etc/qed-staging/application.env
    curl -sSk --retry 5 --retry-all-errors --fail-with-body $QED_ENDPOINT/audit-events -H "Authorization: Bearer $QED_API_KEY" \\
      -H 'Content-Type: application/json' -d '{"tenant":"acme","action":"trial","actor":{"id":"usr_0"}}'
    docker compose run --rm qed search --tenant acme --save trail.ndjson 2>&1
    test -f /root/qed-staging-files/trail.ndjson`);
  assert.match(found, /Verify: OK: 1 match /);
  for (const service of ['node', 'backup', 'audit']) await expectHealthy('/etc/qed-staging', service);
  await check('Run a staging log');
  await run('cd /opt/qed-staging/deploy; docker compose down --volumes');
  assert.equal(await run('docker compose ps --quiet'), containers, 'staging has changed production');
}

/** Pulls a backup, deletes the machine's data and the bucket, and recovers. */
async function recoverPulledSnapshot(): Promise<void> {
  // A stopped node has uploaded every event.
  await run('docker compose stop; cp qed-keys/trust/trust.txt .');
  await follow(ARCHIVE, 'Pull a backup from another machine');
  await run('docker compose --profile "*" down --volumes; rm -r /etc/qed /root/qed-files');
  await store.send('example-audit', { method: 'DELETE' });
  await store.send('example-audit');
  await run('rsync -a --no-owner --no-group qed-keys/ /etc/qed/');
  await follow(RECOVERY, 'Recover from a backup snapshot');
  await resumeExpiry();
}

/** Takes the last steps of a recovery from a backup, without which the node stays unhealthy. */
async function resumeExpiry(): Promise<void> {
  await eventually('the health URL reports the pause', async () =>
    /expiry-paused.* 503$/s.test(await nodeHealth()),
  );
  const [preview, confirm] = blocksOf(RECOVERY, 'Recover from the backup')
    .filter((block) => block.includes('confirm-clock'))
    .map((block) => block.trim().replace('YYYY-MM-DD', new Date().toISOString().slice(0, 10)));
  assert.match(await run(`${preview!} 2>&1 || echo "exit code $?"`), /Expiry stays paused.*exit code 2$/s);
  assert.match(await run(`${confirm!} 2>&1`), /Expiry resumes/);
}

/** Returns the response of the node's health URL, followed by its status code. */
function nodeHealth(): Promise<string> {
  return run('. /etc/qed/proxy.env; curl -sSk -w " %{http_code}" https://$DOMAIN/health/$HEALTH_SECRET/node');
}

/** Empties the node's volume, and returns the command that the restarted node prints. */
async function destroyDisk(): Promise<string> {
  await run(`node=$(pgrep -P "$(podman inspect --format '{{.State.Pid}}' qed-node-1)"); kill -STOP $node
    find "$(podman volume inspect --format '{{.Mountpoint}}' qed_node)" -mindepth 1 -delete; kill -KILL $node`);
  let advice: readonly string[] = [];
  await eventually('the node has said what it waits for', async () => {
    advice =
      (await run('docker compose logs node 2>&1')).match(/docker compose run .*?--accept-data-loss/g) ?? [];
    return advice.length > 0;
  });
  assert.match(await nodeHealth(), /behind the archive.* 503$/s);
  return advice[0]!;
}
