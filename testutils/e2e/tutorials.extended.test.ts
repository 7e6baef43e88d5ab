// Runs the cluster and gateway tutorials as written, apart from the ports.
import { itUnless } from '../fixtures/prerequisites.ts';
import { freePort, withTempDir } from '../fixtures/temp.ts';
import { findProgram } from './harness/find-program.ts';
import { noObjectStore, startObjectStore } from './harness/object-store.ts';
import { readTutorial, runTutorial } from './harness/tutorial.ts';

const PORT = /\b[89]\d{3}\b/g;

/** Returns the standard output of a tutorial, with a free port in place of each documented one. */
async function run(page: string, setup = ''): Promise<string> {
  const defaults = 'export QED_HTTP_ADDR=127.0.0.1:8800 QED_ENDPOINT=http://127.0.0.1:8800';
  const script = [defaults, setup, page].join('\n');
  const ports = new Map<string, number>();
  for (const port of new Set(script.match(PORT))) ports.set(port, await freePort());
  const commands = script.replace(PORT, (port) => String(ports.get(port)));
  return withTempDir(async (cwd) => (await runTutorial(cwd, commands)).stdout);
}

it('runs a cluster with agents', async () => {
  const stdout = await run(readTutorial('cluster-and-agents.md'));
  expect(stdout).toContain('Exists: true');
  expect(stdout).toMatch(/super.*test/);
});

it('runs a failure drill on a local cluster', async () => {
  // The nodes are detached, so they would outlive a failed script.
  const setup = `trap 'qed cluster stop || true' EXIT`;
  // The first node gets another port if 8081 is in use.
  const port = `$(${process.execPath} -p "require('./cluster/cluster.json').nodes[0].ports.http")`;
  const stdout = await run(readTutorial('local-cluster.md').replace('8081', port), setup);
  expect(stdout).toContain('{"key":"super","value":"test"}');
  expect(stdout).toMatch(/^0 acknowledged events lost$/m);
});

const itWithCurl = findProgram('curl') === undefined ? it.skip : it;

itWithCurl('appends through gateways (needs curl)', async () => {
  const stdout = await run(readTutorial('gateways.md'));
  expect(stdout.match(/"offset":0/g)).toHaveLength(2);
  expect(stdout).toMatch(/alice pays bob 10\n1 event, complete/);
});

itUnless(noObjectStore)('archives to object storage, and starts a new node from there', () =>
  withTempDir(async (path) => {
    const { env, directory, close } = await startObjectStore(path);
    const setup = Object.entries(env).map(([name, value]) => `export ${name}=${value}`);
    const commands = `
      qed generate keypair -o key.pem
      qed start -k my-key -y key.pem -p node0 --raft-addr :8500 --mgmt-addr :8700 \\
        --archive s3://bucket/log --archive-every 0.1 &
      qed client add -k my-key --event archived
      until [ -s ${directory}/log/checkpoint ]; do kill -0 $!; sleep 0.1; done
      qed start -k my-key -y key.pem -p node1 --node-id node1 --http-addr :8081 --raft-addr :9001 \\
        --join-addr :8700 --bootstrap-from s3://bucket/log 2>&1 &
      qed client membership --event archived --endpoint http://localhost:8081`;
    const stdout = await run(commands, setup.join('\n')).finally(close);
    console.log(stdout);
    expect(stdout).toContain('Exists: true');
  }),
);
