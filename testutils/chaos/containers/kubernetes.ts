// Runs the pods that the real Helm renders, under a model of the StatefulSet controller, the
// kubelet and the client service. It has no scheduler, liveness probes or network policies.
import assert from 'node:assert/strict';
import { chownSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DEPLOY, readChart, resolvePod, type Chart, type StatefulSet } from '../../e2e/harness/deployment.ts';
import { findProgram } from '../../e2e/harness/find-program.ts';
import { eventually, execute, type Container, type Orchestrator, type Runtime } from './runtime.ts';

interface Pod {
  readonly set: StatefulSet;
  readonly container: Container;
  readonly revision: string;
  /** Consecutive failures of the readiness probe. */
  failures: number;
  terminating?: Promise<void>;
}

/** How long the service still routes to a deleted pod. */
const PROPAGATION_MS = 2_000;

const podsOf = ({ metadata, spec }: StatefulSet): string[] =>
  Array.from({ length: spec.replicas }, (_, at) => `${metadata.name}-${at}`);
const containerOf = (set: StatefulSet) => set.spec.template.spec.containers[0];

/** The kinds that the chart renders or looks up, by API version. */
const KINDS: Readonly<Record<string, readonly string[]>> = {
  v1: ['ConfigMap', 'PersistentVolumeClaim', 'Service'],
  'apps/v1': ['Deployment', 'StatefulSet'],
  'networking.k8s.io/v1': ['NetworkPolicy'],
  'policy/v1': ['PodDisruptionBudget'],
};

/** Answers Helm's questions about the cluster's version and kinds. */
function discover(path: string): object | undefined {
  if (path === '/version') return { major: '1', minor: '34', gitVersion: 'v1.34.0' };
  if (path === '/api') return { versions: ['v1'] };
  if (path === '/apis') {
    const groups = Object.keys(KINDS)
      .filter((groupVersion) => groupVersion !== 'v1')
      .map((groupVersion) => ({ name: dirname(groupVersion), versions: [{ groupVersion, version: 'v1' }] }));
    return { groups };
  }
  const groupVersion = path.replace(/^\/apis?\//, '');
  const resources = KINDS[groupVersion]?.map((kind) => ({
    name: `${kind.toLowerCase().replace(/y$/, 'ie')}s`,
    kind,
    namespaced: true,
  }));
  return resources && { groupVersion, resources };
}

export class Kubernetes implements Orchestrator {
  /** The name of each pod that was ever deleted. */
  readonly deleted: string[] = [];
  readonly #runtime: Runtime;
  readonly #pods = new Map<string, Pod>();
  readonly #secrets = new Map<string, Record<string, string>>();
  readonly #restarts = new Map<string, number>();
  #chart: Chart = { sets: [], configMaps: {} };
  #values: readonly string[] = [];

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    void this.#control();
  }

  nodeName(index: number): string {
    return `qed-node-${index}`;
  }

  exec(name: string, command: readonly string[]): Promise<string> {
    return this.#pods.get(name)?.container.exec(command) ?? Promise.reject(new Error(`no pod ${name}`));
  }

  endpoints(): string[] {
    return [...this.#pods.keys()].filter((name) => name.startsWith('qed-node') && this.#isReady(name));
  }

  async loseVolume(name: string): Promise<void> {
    this.#runtime.deleteVolume(`data-${name}`);
    await this.#pods.get(name)!.container.stop('SIGKILL');
    this.#pods.delete(name);
  }

  async command([program, ...args]: readonly string[]): Promise<string> {
    if (args[0] === 'exec') return this.exec(args[1]!, args.slice(3));
    if (program === 'helm') await this.#helm(args);
    // `docker` only builds and pushes the image.
    else if (program === 'kubectl') await this.#kubectl(args);
    return '';
  }

  /** The part of the Kubernetes API that Helm and the chart's `lookup` read. */
  resource(path: string): object | undefined {
    const name = basename(path);
    if (path.includes('/statefulsets/'))
      return this.#chart.sets.find(({ metadata }) => metadata.name === name);
    if (!path.includes('/persistentvolumeclaims/')) return discover(path);
    const [apiVersion, kind] = ['v1', 'PersistentVolumeClaim'];
    if (this.#runtime.hasVolume(name)) return { apiVersion, kind, metadata: { name } };
    const metadata = { name, deletionTimestamp: new Date().toISOString() };
    return this.#pods.has(name.replace('data-', '')) ? { apiVersion, kind, metadata } : undefined;
  }

  async #kubectl(args: readonly string[]): Promise<unknown> {
    const [verb, kind, ...names] = args.filter((arg) => !arg.startsWith('--'));
    switch (`${verb} ${kind}`) {
      case 'create secret':
        return this.#secrets.set(names[1]!, Object.fromEntries(args.slice(4).map(secretEntry)));
      case 'delete pod':
        return Promise.all(names.map((name) => this.#delete(name)));
      case 'delete pvc':
        assert(args.includes('--wait=false'), 'a claim outlives its pod, so this would hang');
        for (const name of names) this.#runtime.deleteVolume(name);
        return undefined;
      case 'delete statefulset': {
        assert(args.includes('--cascade=orphan'));
        const sets = this.#chart.sets.filter(({ metadata }) => !names.includes(metadata.name));
        return (this.#chart = { ...this.#chart, sets });
      }
      case 'patch pvc':
        return this.#runtime.resize(names[0]!, Number(/"(\d+)Gi"/.exec(names[1]!)![1]) * 2 ** 30);
      case 'rollout restart':
        return this.#restarts.set(names[1]!, performance.now());
      case 'rollout status':
        return this.#waitFor(this.#chart.sets.filter(({ metadata }) => metadata.name === names[1]));
      default:
        throw new Error(`not modelled: kubectl ${args.join(' ')}`);
    }
  }

  async #helm(args: readonly string[]): Promise<void> {
    const given = args.flatMap((arg, at) => {
      if (args[at - 1] === '--set') return [`--set=${arg}`];
      if (args[at - 1] !== '--set-file') return [];
      // A release keeps the content, even if the file changes.
      const [name, file] = arg.split('=');
      return [`--set-literal=${name}=${readFileSync(file!, 'utf8')}`];
    });
    const values = [...(args.includes('--reuse-values') ? this.#values : []), ...given];
    const template = [findProgram('helm') ?? 'helm', 'template', 'qed', join(DEPLOY, 'chart')];
    // The model has no schemas, and records no owners.
    const flags = ['--dry-run=server', '--disable-openapi-validation', '--take-ownership'];
    const chart = readChart(await execute([...template, ...flags, '--kubeconfig=kubeconfig', ...values]));
    for (const { metadata, spec } of this.#chart.sets) {
      const next = chart.sets.find((set) => set.metadata.name === metadata.name)!;
      assert.deepEqual(next.spec['volumeClaimTemplates'], spec['volumeClaimTemplates'], 'immutable field');
    }
    this.#chart = chart;
    this.#values = values;
    if (args.includes('--wait')) await this.#waitFor(chart.sets);
  }

  async #waitFor(sets: readonly StatefulSet[]): Promise<void> {
    for (const set of sets)
      for (const name of podsOf(set))
        await eventually(`${name} is ready`, () => this.#isRolledOut(set, name));
  }

  #revisionOf({ metadata, spec }: StatefulSet): string {
    return JSON.stringify([spec.template, this.#restarts.get(metadata.name)]);
  }

  #isReady(name: string): boolean {
    const pod = this.#pods.get(name);
    return pod !== undefined && pod.failures < containerOf(pod.set).readinessProbe.failureThreshold;
  }

  #isRolledOut(set: StatefulSet, name: string): boolean {
    const pod = this.#pods.get(name);
    return pod?.revision === this.#revisionOf(set) && !pod.terminating && this.#isReady(name);
  }

  async #control(): Promise<never> {
    for (;;) {
      await Promise.all(this.#chart.sets.map((set) => this.#reconcile(set)));
      await Promise.all([sleep(1_000), ...Array.from(this.#pods, ([name, pod]) => this.#probe(name, pod))]);
    }
  }

  async #reconcile(set: StatefulSet): Promise<void> {
    const names = podsOf(set);
    for (const [name, pod] of this.#pods)
      if (pod.set.metadata.name === set.metadata.name && !names.includes(name)) void this.#delete(name);
    // An update proceeds from the highest number, and stops at a new pod that is not ready.
    const next = names.findLast((name) => !this.#isRolledOut(set, name));
    if (next && this.#pods.get(next)?.revision !== this.#revisionOf(set)) void this.#delete(next);
    await Promise.all(names.filter((name) => !this.#pods.has(name)).map((name) => this.#create(set, name)));
  }

  async #probe(name: string, pod: Pod): Promise<void> {
    const { ports, readinessProbe } = containerOf(pod.set);
    const { port, path } = readinessProbe.httpGet;
    const isOk = await this.#runtime.probe(name, ports.find((one) => one.name === port)!.containerPort, path);
    if (!pod.terminating) pod.failures = isOk ? 0 : pod.failures + 1;
  }

  async #create(set: StatefulSet, name: string): Promise<void> {
    const revision = this.#revisionOf(set);
    const { command = ['qed'], volumeMounts } = containerOf(set);
    const { args, env } = resolvePod(
      this.#chart,
      set,
      name,
      (secret, key) => this.#secrets.get(secret)![key]!,
    );
    const mounts = await Promise.all(
      volumeMounts.map(async (mount) => ({
        source: await this.#volume(set, name, mount.name),
        target: mount.mountPath,
        isReadOnly: mount.readOnly,
      })),
    );
    const container = await this.#runtime.create({ name, env, mounts });
    // Skips tini, which only process 1 needs.
    container.start([...command.slice(command.indexOf('--') + 1), ...args]);
    this.#pods.set(name, { set, container, revision, failures: Infinity });
  }

  async #volume(set: StatefulSet, pod: string, name: string): Promise<string> {
    const volume = set.spec.template.spec.volumes.find((one) => one.name === name);
    const claim = volume ? volume.persistentVolumeClaim?.claimName : `${name}-${pod}`;
    const path = await this.#runtime.volume(claim);
    const { secret, configMap } = volume ?? {};
    const files = secret
      ? this.#secrets.get(secret.secretName)
      : configMap && this.#chart.configMaps[configMap.name];
    for (const [file, text] of Object.entries(files ?? {})) {
      writeFileSync(join(path, file), text, { mode: 0o440 });
      chownSync(join(path, file), 0, 1000);
    }
    return path;
  }

  async #delete(name: string): Promise<void> {
    const pod = this.#pods.get(name);
    if (pod) await (pod.terminating ??= this.#terminate(name, pod));
  }

  async #terminate(name: string, pod: Pod): Promise<void> {
    this.deleted.push(name);
    const unrouted = sleep(PROPAGATION_MS).then(() => (pod.failures = Infinity));
    const hook = containerOf(pod.set).lifecycle?.preStop.exec.command;
    if (hook) await pod.container.run(hook);
    await Promise.all([pod.container.stop(), unrouted]);
    this.#pods.delete(name);
  }
}

/** Reads `--from-literal=KEY=VALUE` or `--from-file=[KEY=]FILE`. */
function secretEntry(arg: string): [string, string] {
  const [flag, key = '', value = key] = arg.split('=');
  return [key, flag === '--from-file' ? readFileSync(value, 'utf8') : value];
}
