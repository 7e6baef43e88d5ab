// Runs the cluster tutorials as written, apart from the ports. The faster tiers run the same steps
// with fewer processes.
import { readFileSync } from 'node:fs';
import { readTutorial, runOnFreePorts } from './harness/tutorial.ts';

it('runs a cluster with agents', async () => {
  const stdout = await runOnFreePorts(readTutorial('cluster-and-agents.md'));
  expect(stdout).toContain('Exists: true');
  expect(stdout).toMatch(/super.*test/);
});

it('runs a failure drill on a local cluster', async () => {
  // The nodes are detached, so they would outlive a failed script.
  const setup = `trap 'qed cluster stop || true' EXIT`;
  // The first node gets another port if 8081 is in use.
  const port = `$(${process.execPath} -p "require('./cluster/cluster.json').nodes[0].ports.http")`;
  const stdout = await runOnFreePorts(readTutorial('local-cluster.md').replace('8081', port), setup);
  expect(stdout).toContain('{"key":"super","value":"test"}');
  expect(stdout).toMatch(/^0 acknowledged events lost$/m);
});

it("runs the README's cluster and agents", async () => {
  const readme = readFileSync(new URL('../../README.md', import.meta.url), 'utf8');
  const section = readme.split(/^## /m).find((text) => text.startsWith('Cluster and agents'))!;
  const [nodes, agents, queries] = section.match(/(?<=^```bash\n).*?(?=^```$)/gms)!;
  const ready = `for port in 8801 8802; do until curl -sfo /dev/null 127.0.0.1:$port/readyz; do sleep 1; done; done
    for _ in {1..30}; do qed status 2>&1 | grep -qx 'Cluster: healthy' && break; sleep 1; done`;
  const script = [nodes, agents, ready, queries, 'echo running: $(jobs -rp | wc -l)'].join('\n');
  const output = await runOnFreePorts(script, 'exec 2>&1');
  expect(output).toMatch(/Exists: true.*Cluster: healthy\n.*running: 7/s);
  expect(output.slice(0, output.indexOf('Version:')).split('\n').length).toBeLessThan(12);
});
