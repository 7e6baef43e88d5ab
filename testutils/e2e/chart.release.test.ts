// Renders, validates and runs the Helm chart.
import { execFileSync } from 'node:child_process';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { z } from 'zod';
import { readChart, readManifests, readPods, renderChart, runWorkloads } from './harness/deployment.ts';
import { findProgram, itWith } from './harness/find-program.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { until } from '../fixtures/wait-until.ts';
import { etcdMissing, openEtcd } from './harness/etcd.ts';
import { waitForResponse, withProcesses } from './harness/processes.ts';
import { ROOT } from '../project/sources.ts';
import { optionsOf, read, testDeployment } from './deploy.suite.ts';

const HELM = 'go install helm.sh/helm/v4/cmd/helm@latest';
const KEY = '0123456789abcdef0123456789abcdef';
const secrets = { QED_API_KEY: KEY, QED_STORE_KEY: `${KEY}store` };

testDeployment(itWith('helm', HELM), () => readPods(renderChart('found=true')));

const everything = [
  'found=true',
  'monitoring.operator=true',
  'monitoring.dashboard=true',
  'engine=etcd,etcd.endpoints={https://etcd:2379},etcd.tlsSecret=tls,etcd.clientCertificate=true',
  'engine=etcd,etcd.endpoints={http://etcd:2379},etcd.allowHttp=true',
  'etcd.authSecret=auth,archive.existingClaim=archive,nodes.serviceAccountName=qed',
  'feed.enabled=true,feed.allowNetworks={10.20.0.0/16},feed.env[0].name=QED_LOG,feed.env[0].value=warn',
  'relay.enabled=true,relay.databaseCa=ca,relay.env[0].name=QED_LOG,relay.env[0].value=warn',
  'secrets.logKeyEncrypted=true',
  'oidc.issuer=https://login.example.org,oidc.audience=qed,oidc.groups={auditors,team: a}',
  'tls.secret=api-tls,tolerations[0].operator=Exists,nodes.zoneSpread=DoNotSchedule',
];

itWith('helm', HELM)('the chart configures TLS, tolerations and zone spreading', () => {
  const chart = renderChart(...everything);
  const count = (text: string) => chart.split(text).length - 1;
  expect(count('http://qed-node')).toBe(0);
  expect(['--tls-key=', '--tls-ca=', 'items: [{ key: ca.crt'].map(count)).toEqual([1, 5, 5]);
  expect(['operator: Exists', 'whenUnsatisfiable: DoNotSchedule'].map(count)).toEqual([7, 1]);
});

itWith('helm', HELM)('the count and maintenance restart no pod, and a trust file restarts no node', () => {
  const templates = (...values: string[]) =>
    readChart(renderChart(...values)).sets.map(({ spec }) => JSON.stringify(spec.template));
  const before = templates();
  for (const value of ['nodes.count=1', 'nodes.count=5', 'maintenance=all'])
    expect(templates(value)).toEqual(before);
  expect(templates('trust=new').filter((one) => before.includes(one))).toEqual([
    expect.stringContaining('"start"'),
  ]);
});

itWith('helm', HELM)('a key change keeps the label that the alerts group by', () => {
  const labelOf = (origin: string) =>
    /targetLabel: log,.*/.exec(renderChart('monitoring.operator=true', `origin=${origin}`))![0];
  expect(labelOf('example.org/audit/2')).toBe(labelOf('example.org/audit'));
});

itWith('helm', HELM)(
  'the chart runs one feed process, with its own secret and a list from a file or URL',
  async () => {
    const feedsOf = (...values: string[]) =>
      readPods(renderChart(...values)).filter(({ args }) => args[0] === 'feed');
    const known = await optionsOf('feed');
    const fromFile = feedsOf(...everything);
    expect(fromFile).toMatchObject([{ keyFiles: ['qed-feed', 'api-tls'] }]);
    expect(fromFile[0]!.args.filter((word) => word.startsWith('--') && !known.has(word.slice(2)))).toEqual(
      [],
    );
    const [fromUrl] = feedsOf('feed.enabled=true,feed.listUrl=https://app/feeds');
    expect(fromUrl!.args).toContain('https://app/feeds');
    expect(fromUrl!.keyFiles).toEqual([]);
    expect(feedsOf('feed=null')).toEqual([]);
    const manifests = renderChart(...everything)
      .split(/^---$/m)
      .filter((one) => one.includes('component: feed'))
      .join();
    expect(manifests).toContain('kind: NetworkPolicy');
    expect(manifests).not.toMatch(/qed-api-keys|qed-log-key/);
  },
);

itWith('helm', HELM)('the chart runs two relays, with their own secret and a service to scrape', async () => {
  const chart = renderChart(...everything);
  const relays = readPods(chart).filter(({ args }) => args[0] === 'relay');
  const relay = {
    keyFiles: ['api-tls'],
    env: { DATABASE_URL: '$DATABASE_URL', QED_API_KEY: '$QED_API_KEY' },
  };
  expect(relays).toMatchObject([relay, relay]);
  const known = await optionsOf('relay');
  expect(relays[0]!.args.filter((word) => word.startsWith('--') && !known.has(word.slice(2)))).toEqual([]);
  const manifests = chart
    .split(/^---$/m)
    .filter((one) => one.includes('component: relay'))
    .join();
  expect(manifests).toContain('{ name: metrics, port: 18400 }');
  expect(manifests).not.toMatch(/qed-api-keys|qed-log-key|qed-feed/);
});

itWith('helm', HELM)('the chart creates the log with the chosen retention', () => {
  const pods = readPods(renderChart('newLog.lifetime=365d,newLog.minimumAge=90d'));
  expect(pods.find(({ name }) => name === 'qed-node-0')!.env).toMatchObject({
    QED_LIFETIME: '365d',
    QED_MINIMUM_AGE: '90d',
  });
  expect(renderChart()).not.toContain('QED_LIFETIME');
});

itWith('helm', HELM)('the chart has a service for the public listeners, and lets applications embed', () => {
  const chart = renderChart('embedOrigins={https://a.example,https://b.example}');
  expect(chart.match(/(?<=--embed-origin=)[^"]+/g)).toEqual(['https://a.example', 'https://b.example']);
  expect(chart).toMatch(/name: qed-public\n[^]*?ports: \[\{ name: public, port: 8880 \}\]/);
  expect(chart).toContain('{ port: public }');
});

itWith('helm', HELM)('the chart configures single sign-on', () => {
  expect(renderChart(...everything)).toMatch(
    /--log-access[^]*"--oidc-audience=qed"[^]*"--oidc-group=team: a"/,
  );
  expect(renderChart()).not.toContain('--oidc');
  expect(() => renderChart('oidc.issuer=https://a,oidc.audience=qed')).toThrow('oidc.groups: required');
});

itWith('helm', HELM)('the chart passes lint, includes alert rules, and enforces required values', () => {
  const flags = ['--set', 'origin=example.org/audit,trust=v,image.repository=i,monitoring.operator=true'];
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
  expect(() => renderChart('trust=')).toThrow(/trust: give the trust file/);
  expect(() => renderChart('image.repository=')).toThrow('image.repository: name the image');
});

itWith('helm', HELM)(
  'the chart forms a cluster before any node is ready, and restarts only on liveness',
  () => {
    const probe = (path: string) => ({ httpGet: { path, port: 'metrics' } });
    const probes = (name: string) => ({
      startupProbe: probe('/livez'),
      livenessProbe: probe('/livez'),
      readinessProbe: probe(name === 'qed-node' ? '/readyz?allow=cluster-full' : '/readyz'),
    });
    const manifest = z.looseObject({ kind: z.string(), metadata: z.object({ name: z.string() }) });
    const all = readManifests(renderChart('found=true')).map((one) => manifest.parse(one));
    const ofNodes = (expected: string) =>
      all.find(({ kind, metadata }) => kind === expected && metadata.name.endsWith('-node'));
    expect(ofNodes('StatefulSet')).toMatchObject({ spec: { podManagementPolicy: 'Parallel' } });
    expect(ofNodes('Service')).toMatchObject({ spec: { publishNotReadyAddresses: true } });
    for (const set of all.filter(({ kind }) => kind === 'StatefulSet'))
      expect(set).toMatchObject({
        spec: { template: { spec: { containers: [probes(set.metadata.name)] } } },
      });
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

itWith('helm', HELM)('the chart sizes the auditor like a node and rejects inconsistent values', () => {
  expect(renderChart('nodes.storage.size=77Gi').match(/storage: 77Gi/g)).toHaveLength(2);
  expect(renderChart('agents.auditor.storage.size=77Gi').match(/storage: 77Gi/g)).toHaveLength(1);
  expect(() => renderChart('maintenance=true')).toThrow('maintenance: must be');
  expect(() => renderChart('nodes.count=0')).toThrow('maintenance=all');
  expect(() => renderChart('engine=etcd')).toThrow('etcd.endpoints: required');
  expect(() => renderChart('archive.url=/tmp')).toThrow('must begin with s3://');
  expect(() => renderChart('archive.url=s3://a,archive.existingClaim=b')).toThrow('mutually exclusive');
  expect(() => renderChart('archive.cacheSize=1G')).toThrow('requires archive.url');
});

itWith('helm', HELM)('the values for a large log select etcd, S3 and a cache size', () => {
  const args =
    'template qed deploy/chart -f deploy/values-large.yaml --set origin=o,trust=v,image.repository=i'.split(
      ' ',
    );
  const chart = execFileSync(findProgram('helm')!, args, { encoding: 'utf8' });
  expect(readPods(chart).find(({ name }) => name === 'qed-node-0')!.env).toMatchObject({
    QED_ENGINE: 'etcd',
    QED_ARCHIVE: 's3://example-audit/log',
    QED_CACHE_SIZE: '50G',
  });
});

itWith(etcdMissing ? 'etcd' : 'helm', 'install etcd and helm')(
  'the nodes of the chart form a cluster on etcd and write the archive',
  async () => {
    const etcd = await openEtcd();
    await withProcesses(async (processes, directory) => {
      const values = `found=true,nodes.count=2,archive.existingClaim=a,archive.cacheSize=1G,engine=etcd,etcd.endpoints={${etcd.url}}`;
      const pods = readPods(renderChart(values)).filter(({ args }) => args[0] !== 'agent');
      const parts = await runWorkloads(processes, directory, pods, secrets);
      const follower = parts.find(({ name }) => name === 'qed-node-1')!;
      await waitForResponse(`${follower.urlOf(8600)}/healthcheck`);
      const headers = { 'api-key': KEY, 'content-type': 'application/json' };
      const request = { method: 'POST', headers, body: '{"event":"a"}' };
      expect((await fetch(`${follower.urlOf(8800)}/events`, request)).status).toBe(201);
      await until('the event is archived', () => existsSync(join(directory, 'archive', 'entries')));
    }).finally(etcd.close);
  },
);
