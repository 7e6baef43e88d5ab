// Parses compose.yaml services and Helm chart pods into one representation, so the same tests cover
// both. They can run as local processes, with each host and port mapped to a free loopback port.
import { execFileSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, parseAllDocuments } from 'yaml';
import { z } from 'zod';
import { fieldOf } from '../../../src/core/base/json.ts';
import { createKeyFiles } from '../../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../../src/core/crypto/vkey.ts';
import { freePort } from '../../fixtures/temp.ts';
import { findProgram } from './find-program.ts';
import { type Processes, type RunningProcess } from './processes.ts';

export const DEPLOY = join(import.meta.dirname, '../../../deploy');

export interface Workload {
  readonly name: string;
  readonly args: readonly string[];
  /** Environment variables. Secrets appear as references, such as `$QED_API_KEY`. */
  readonly env: Readonly<Record<string, string>>;
  /** The secret files that it can read. */
  readonly keyFiles: readonly string[];
}

const composeFile = z.looseObject({
  services: z.record(
    z.string(),
    z.looseObject({
      command: z.string().optional(),
      environment: z.record(z.string(), z.string().nullable()).default({}),
      volumes: z.array(z.string()),
      profiles: z.array(z.string()).optional(),
    }),
  ),
});

export function readServices(): z.output<typeof composeFile>['services'] {
  return composeFile.parse(parse(readFileSync(join(DEPLOY, 'cluster/compose.yaml'), 'utf8'), { merge: true }))
    .services;
}

/** The services of a profile. Default: those that start without one. */
export function readCompose(profile?: string): readonly Workload[] {
  return Object.entries(readServices()).flatMap(([name, { command, environment, volumes, profiles }]) => {
    if (command === undefined || profiles?.[0] !== profile) return [];
    const env = Object.entries(environment).map(
      ([key, value]) =>
        [
          key,
          value?.replace(/^\$\{\w+:-(.+)\}$/, '$1').replace(/^\$\{(\w+)(?::.*)?\}$/, '$$$1') ?? `$${key}`,
        ] as const,
    );
    return [
      {
        name,
        args: command.trim().split(/\s+/),
        env: Object.fromEntries(env),
        keyFiles: volumes.flatMap((volume) => /^\.\/keys[^:]*/.exec(volume) ?? []),
      },
    ];
  });
}

const named = z.looseObject({ name: z.string() });
const container = z.looseObject({
  command: z.array(z.string()).optional(),
  args: z.array(z.string()),
  envFrom: z.array(z.looseObject({ configMapRef: named.optional() })).default([]),
  env: z.array(
    named.extend({
      value: z.string().optional(),
      valueFrom: z.looseObject({ secretKeyRef: named.extend({ key: z.string() }).optional() }).optional(),
    }),
  ),
  ports: z.array(named.extend({ containerPort: z.int() })),
  readinessProbe: z.looseObject({
    httpGet: z.object({ path: z.string(), port: z.string() }),
    failureThreshold: z.int(),
  }),
  lifecycle: z.object({ preStop: z.object({ exec: z.object({ command: z.array(z.string()) }) }) }).optional(),
  volumeMounts: z.array(named.extend({ mountPath: z.string(), readOnly: z.boolean().default(false) })),
});
const podVolume = named.extend({
  secret: z.looseObject({ secretName: z.string() }).optional(),
  configMap: named.optional(),
  persistentVolumeClaim: z.object({ claimName: z.string() }).optional(),
});
const statefulSet = z.looseObject({
  metadata: named,
  spec: z.looseObject({
    replicas: z.int().default(1),
    template: z.looseObject({
      spec: z.looseObject({ containers: z.tuple([container]), volumes: z.array(podVolume) }),
    }),
  }),
});
const configMap = z.object({ metadata: named, data: z.record(z.string(), z.string()) });

export type StatefulSet = z.output<typeof statefulSet>;

export interface Chart {
  /** The StatefulSets, and the relay's Deployment, which has the same members. */
  readonly sets: readonly StatefulSet[];
  /** The data of each ConfigMap, by its name. */
  readonly configMaps: Readonly<Record<string, Readonly<Record<string, string>>>>;
}

/** Renders the chart's manifests with these values. */
export function renderChart(...settings: readonly string[]): string {
  const helm = findProgram('helm') ?? 'helm';
  const given = [
    'origin=example.org/audit',
    'trust=example.org/audit+vkey',
    'image.repository=i',
    ...settings,
  ];
  const flags = given.flatMap((setting) => ['--set', setting]);
  return execFileSync(helm, ['template', 'qed', join(DEPLOY, 'chart'), ...flags], {
    encoding: 'utf8',
    stdio: 'pipe',
  });
}

export function readManifests(manifests: string): readonly unknown[] {
  return parseAllDocuments(manifests).map((document) => document.toJS() as unknown);
}

export function readChart(manifests: string): Chart {
  const all = readManifests(manifests);
  const ofKind = (kind: string) => all.filter((one) => fieldOf(one, 'kind') === kind);
  const maps = z.array(configMap).parse(ofKind('ConfigMap'));
  return {
    sets: z.array(statefulSet).parse([...ofKind('StatefulSet'), ...ofKind('Deployment')]),
    configMaps: Object.fromEntries(maps.map(({ metadata, data }) => [metadata.name, data])),
  };
}

/** The environment of a pod, and its arguments with each `$(VARIABLE)` expanded. */
export function resolvePod(
  { configMaps }: Chart,
  set: StatefulSet,
  pod: string,
  readSecret: (name: string, key: string) => string,
): Pick<Workload, 'args' | 'env'> {
  const [{ args, envFrom, env: variables }] = set.spec.template.spec.containers;
  const env: Record<string, string> = {};
  for (const { configMapRef } of envFrom) Object.assign(env, configMapRef && configMaps[configMapRef.name]);
  for (const { name, value, valueFrom } of variables) {
    const secret = valueFrom?.secretKeyRef;
    // The chart's only other reference is to the pod's name.
    env[name] = value ?? (secret ? readSecret(secret.name, secret.key) : pod);
  }
  const expand = (arg: string) => arg.replaceAll(/\$\((\w+)\)/g, (whole, name: string) => env[name] ?? whole);
  return { args: args.map(expand), env };
}

export function readPods(manifests: string): readonly Workload[] {
  const chart = readChart(manifests);
  return chart.sets.flatMap((set) =>
    Array.from({ length: set.spec.replicas }, (_, at) => {
      const name = `${set.metadata.name}-${at}`;
      const { args, env } = resolvePod(chart, set, name, (_secret, key) => `$${key}`);
      const keyFiles = set.spec.template.spec.volumes.flatMap(({ secret }) => secret?.secretName ?? []);
      return { name, args: args.flatMap((arg) => arg.split(/=(.*)/s, 2)), env, keyFiles };
    }),
  );
}

export interface RunningWorkload {
  readonly name: string;
  readonly process: RunningProcess;
  /** Maps a container port to its loopback URL. */
  readonly urlOf: (port: number) => string;
}

const ADDRESS = /([\w.-]*):(\d{4,5})\b/g;

/** Starts all workloads. `secrets` resolves their references; `more` adds variables. */
export async function runWorkloads(
  { start }: Processes,
  directory: string,
  parts: readonly Workload[],
  secrets: Readonly<Record<string, string>>,
  more: Readonly<Record<string, string>> = {},
): Promise<readonly RunningWorkload[]> {
  const key = join(directory, 'log_key.pem');
  const { vkey } = createKeyFiles(key, { name: 'example.org/audit', type: LOG_KEY });
  const auditorKey = randomBytes(32).toString('hex');
  writeFileSync(join(directory, 'api_keys'), `auditor read ${hash('sha256', auditorKey)}\n`);
  const names = parts.map(({ name }) => name);
  /** Resolves a Kubernetes service name to its only pod, and a pod's DNS name to that pod. */
  function addressOf(host: string, own: string, port: string): string {
    const first = host === '' ? own : host.split('.')[0]!;
    return `${names.includes(first) ? first : `${first}-0`}:${port}`;
  }
  const ports = new Map<string, number>();
  for (const { name, args, env } of parts)
    for (const [, host = '', port = ''] of [...args, ...Object.values(env)].join(' ').matchAll(ADDRESS)) {
      const address = addressOf(host, name, port);
      // A loopback address belongs to a service that the test has started itself.
      if (!ports.has(address)) ports.set(address, host === '127.0.0.1' ? Number(port) : await freePort());
    }

  return parts.map(({ name, args, env }) => {
    const place = (text: string): string =>
      text
        .replace(/^\$QED_AUDITOR_KEY$/, auditorKey)
        .replace(/^\$(\w+)$/, (_, secret: string) => secrets[secret] ?? '')
        .replace(/^\/data$/, join(directory, name))
        .replace(/^\/archive$/, join(directory, 'archive'))
        .replace(/^\/keys(?=\/)/, directory)
        .replace(/^\/trust\/trust.txt$/, vkey)
        .replace(ADDRESS, (_, host: string, port: string) => {
          return `127.0.0.1:${ports.get(addressOf(host, name, port))}`;
        });
    const isHost = (text: string): boolean => names.includes(text.split('.')[0]!);
    const placed = args.map((arg, at) =>
      args[at - 1] === '--advertise-host' && isHost(arg) ? '127.0.0.1' : place(arg),
    );
    const variables = Object.entries(env).map(
      ([variable, value]) =>
        [variable, variable === 'QED_ADVERTISE_HOST' ? '127.0.0.1' : place(value)] as const,
    );
    // Compose omits a variable that is not set.
    const set = variables.filter(([, value]) => value !== '');
    return {
      name,
      process: start(placed, { env: { ...Object.fromEntries(set), ...more } }),
      urlOf: (port) => `http://127.0.0.1:${ports.get(`${name}:${port}`)}`,
    };
  });
}
