// Flags common to all agents. --alertsUrls may precede or follow the agent name.
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { type InferredOptionTypes, type Options } from 'yargs';
import type { Agent, AgentOptions } from '../../agents/runtime/agent.ts';
import type { ClosureOptions, Successor } from '../../agents/runtime/log-closure.ts';
import { syncDirectory, writeFileAtomic } from '../../src/base/atomic-file.ts';
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { fieldsOf } from '../../src/base/json.ts';
import { vkeysOf } from '../../src/crypto/log-key.ts';
import { formatVkey, parseVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { dialAddress } from '../../src/gossip/address.ts';
import { createLogger, hardenProcess, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { readCount, readPolicy, readText, readUrls, readVkey, splitList, usage } from '../cli/flags.ts';
import { createParser } from '../cli/parser.ts';
import { readSettings } from '../cli/settings.ts';
import { software } from '../version.ts';
import { readPassphrase } from '../cli/passphrase.ts';
import { coversLog, type Policy } from '../../src/crypto/policy.ts';

const list = { type: 'string', array: true, nargs: 1 } as const;

export const alertsOption = {
  alertsUrls: {
    ...list,
    describe: 'Alert destinations, comma-separated: stores or webhooks (a URL with a path)',
  },
} as const;

/** `port` is the agent's default gossip port. */
export function agentOptions(port: number) {
  return {
    ...alertsOption,
    bind: {
      type: 'string',
      describe: 'Gossip listen address',
      defaultDescription: `127.0.0.1:${port}, or a free port`,
    },
    join: { ...list, describe: 'Gossip members to join, comma-separated: host:port or multiaddr' },
    node: { type: 'string', describe: 'Display name of the agent' },
    'api-key': { alias: 'k', type: 'string', describe: 'API key of the log; prefer QED_API_KEY' },
    'store-key': {
      type: 'string',
      describe: 'API key of the snapshot stores; prefer QED_STORE_KEY',
    },
    'tls-ca': { type: 'string', describe: 'Additional CA certificates for nodes, stores and webhooks, PEM' },
    vkey: {
      type: 'string',
      describe: 'Log verifier key or key file; defaults to trust on first use',
    },
    state: {
      type: 'string',
      describe: 'Directory for verified state; without it, state is lost on exit',
    },
    identity: {
      type: 'string',
      describe: 'Agent key file, created if missing',
      defaultDescription: '<state>/agent_key.pem',
    },
    'successor-config': {
      type: 'string',
      describe: 'JSON file with flags for the successor log, used once this log is closed and fully verified',
    },
    'metrics-addr': {
      type: 'string',
      describe: 'Metrics and status listen address',
      defaultDescription: 'the --bind port plus 10,000',
    },
    ...logOption,
  } as const;
}

export const pubUrlsOption = (describe: string) =>
  ({ pubUrls: { ...list, alias: 'pub-urls', describe } }) as const;

/** In memory, a snapshot takes about three kilobytes. */
const KEEP_IN_MEMORY = 10_000;
const KEEP_ON_DISK = 100_000;

export const keepOption = (describe: string) =>
  ({
    keep: {
      type: 'number',
      describe,
      defaultDescription: `${KEEP_ON_DISK}, or ${KEEP_IN_MEMORY} without --state`,
    },
  }) as const;

export function readKeep({ keep, state }: AgentFlags & { readonly keep: number | undefined }): number {
  if (keep === undefined) return state === undefined ? KEEP_IN_MEMORY : KEEP_ON_DISK;
  return readCount(keep, '--keep');
}

/** A policy that lists logs covers no other, and so rules out trust on first use. */
export function readLogKey(vkey: string | undefined, policy: Policy | undefined): Verifier | undefined {
  const logs = policy?.logs.map(({ verifier }) => verifier) ?? [];
  if (vkey === undefined && logs.length > 1)
    throw usage('--policy lists several logs: select one with --vkey');
  if (vkey === undefined) return logs[0];
  const log = readVkey(vkey);
  if (!policy || coversLog(policy, log)) return log;
  throw usage(`--policy: the policy does not cover the log ${formatVkey(log)}`, {
    hint: 'If the policy names another key of the log, pass the file from qed client vkey as --vkey.',
  });
}

/** A slash at the end of a webhook's URL is significant. */
export function readReceivers(given: AgentFlags['alertsUrls']): readonly string[] {
  return splitList(given).flatMap((text) =>
    readUrls(text, '--alertsUrls').map((url) => (text.endsWith('/') ? `${url}/` : url)),
  );
}

export const qedUrlsOption = {
  qedUrls: { ...list, alias: 'qed-urls', describe: 'Nodes of the log, comma-separated' },
} as const;

export const endpointsOption = (describe: string) => ({ endpoints: { ...list, describe } }) as const;

export type AgentFlags = InferredOptionTypes<ReturnType<typeof agentOptions>> & {
  /** Not a flag: set after a switch to a successor log. */
  readonly succession?: Successor['head'];
  /** Only the monitor has this flag. */
  readonly policy?: string | undefined;
};

export interface RoleOptions {
  readonly role: AgentOptions['role'];
  readonly port: number;
  readonly qedUrls: readonly string[];
  /** The successor log to switch to when this one is closed. */
  readonly next: ClosureOptions['next'];
  readonly policy?: Policy | undefined;
  /** True for agents that do not replay the log. */
  readonly provesRotations?: boolean;
}

export interface Role {
  /** The latest head, once everything up to it has been processed. */
  readonly head: ClosureOptions['head'];
  readonly isSettled: () => boolean;
  readonly close: () => Promise<void>;
}

/**
 * Runs an agent and, with --successor-config, another for each successor log. `run` resolves with
 * the successor, or undefined on shutdown.
 */
export async function runSeries<Table extends Record<string, Options>>(
  table: Table,
  flags: InferredOptionTypes<Table> & AgentFlags,
  run: (
    flags: InferredOptionTypes<Table> & AgentFlags,
    next: (InferredOptionTypes<Table> & AgentFlags) | undefined,
  ) => Promise<Successor | undefined>,
): Promise<void> {
  for (let now = flags; ;) {
    const config = now['successor-config'];
    const next = config === undefined ? undefined : await readFollowing(table, now, config);
    const expected = next?.vkey === undefined ? undefined : vkeysOf(readVkey(next.vkey));
    const checks = checksOf(table, now);
    let successor = await readFollowed(now, checks);
    if (!successor) {
      // This run can find tampering, which an earlier switch must not hide.
      await removeFollowed(now);
      successor = await run(now, next);
    }
    if (!successor || !next) return;
    const { vkey, head } = successor;
    if (expected && !expected.includes(vkey))
      throw new QedError('node-mismatch', `the successor is ${vkey}, but ${config} names another vkey`, {
        hint: 'Confirm the successor with the log operator. After a key rotation, name a file with the output of qed client vkey.',
      });
    if (now.state !== undefined)
      await writeFileAtomic(join(now.state, FOLLOWED), `${JSON.stringify({ ...successor, checks })}\n`);
    if (stop.signal.aborted) return;
    now = { ...next, vkey: next.vkey ?? vkey, succession: head };
  }
}

/** Shared by the agents of a series, so that a signal between two of them is not lost. */
const stop = new AbortController();
let stopped: Promise<void> | undefined;

/** File in the state directory that records the successor after a switch. */
const FOLLOWED = 'followed.json';

/** The flags that decide what an agent verifies before it switches. */
const CHECK_FLAGS = ['sample', 'public-only', 'events', 'predecessor', 'pubUrls', 'policy'];

/** Includes unset flags, so that the result differs between roles. */
function checksOf(table: Record<string, Options>, flags: AgentFlags): Record<string, unknown> {
  const policy = flags.policy && readText(flags.policy, '--policy');
  const values = fieldsOf({ ...flags, policy });
  const names = CHECK_FLAGS.filter((name) => name in table);
  return Object.fromEntries(names.map((name) => [name, values[name] ?? null]));
}

async function removeFollowed({ state }: AgentFlags): Promise<void> {
  if (state === undefined || !existsSync(join(state, FOLLOWED))) return;
  await rm(join(state, FOLLOWED), { force: true });
  await syncDirectory(state);
}

/**
 * A switch counts only for the checks that preceded it. It does not count once the closing key is
 * retired, because a thief may have signed it.
 */
async function readFollowed(flags: AgentFlags, checks: unknown): Promise<Successor | undefined> {
  const { state, 'successor-config': config } = flags;
  if (state === undefined || config === undefined || !existsSync(join(state, FOLLOWED))) return undefined;
  const followed = await parseFollowed(join(state, FOLLOWED));
  if (!isDeepStrictEqual(followed.checks, checks)) return undefined;
  const trusted = readLogKey(flags.vkey, readPolicy(flags.policy, '--policy'));
  return !trusted || followed.closedBy.includes(formatVkey(trusted)) ? followed : undefined;
}

async function parseFollowed(path: string): Promise<Successor & { readonly checks: unknown }> {
  const { formatSignedSnapshot, parseSignedSnapshot } = await import('../../src/protocol/proofs/proof.ts');
  const text = await readFile(path, 'utf8');
  try {
    const { vkey, head, closedBy, checks } = fieldsOf(JSON.parse(text));
    if (!Array.isArray(closedBy)) throw new Error('the keys of the closed log are missing');
    return {
      vkey: formatVkey(parseVkey(String(vkey))),
      head: formatSignedSnapshot(parseSignedSnapshot(head)),
      closedBy: closedBy.map(String),
      checks,
    };
  } catch (cause) {
    throw new QedError('store-corrupt', `${path} is corrupt: ${reasonOf(cause)}`, {
      cause,
      hint: 'Remove the file. The agent then proves the succession again from the closed log.',
    });
  }
}

/** API keys, CA certificates and alert receivers are inherited unless the file overrides them. */
async function readFollowing<Table extends Record<string, Options>>(
  table: Table,
  { 'api-key': apiKey, 'store-key': storeKey, 'tls-ca': ca, alertsUrls, state }: AgentFlags,
  path: string,
): Promise<InferredOptionTypes<Table> & AgentFlags> {
  const inherited = Object.entries({ 'api-key': apiKey, 'store-key': storeKey, 'tls-ca': ca, alertsUrls });
  const settings = {
    // The parser would turn an unset list into a list of one undefined value.
    ...Object.fromEntries(inherited.filter(([, value]) => value !== undefined)),
    ...readSettings(path, '--successor-config', table),
  };
  const next = await createParser([]).options(table).config(settings).parseAsync();
  const read = next as unknown as InferredOptionTypes<Table> & AgentFlags;
  if (state === undefined || read.state === undefined || resolve(read.state) !== resolve(state)) return read;
  throw usage(`--successor-config: ${path} uses the same state directory as this agent`, {
    hint: 'Each log needs its own state directory.',
  });
}

/** Runs an agent until shutdown or a switch to a successor log. `start` starts its role. */
export async function runAgent(
  flags: AgentFlags,
  options: RoleOptions,
  start: (agent: Agent, isSuccessionProven: () => boolean) => Promise<Role>,
): Promise<Successor | undefined> {
  const { role, port, qedUrls, next, policy, provesRotations = false } = options;
  hardenProcess(`qed agent ${role}`);
  const name = flags.node ?? `${role}0`;
  const bind = readListenAddress('--bind', flags.bind, port, { allowPortFallback: true });
  const metricsPort = bind.address.port + 10_000;
  const join = splitList(flags.join);
  for (const address of join) dialAddress(address, '--join');
  if (join.length + qedUrls.length === 0)
    throw usage('no log nodes or gossip peers specified', {
      hint: `Specify log nodes with ${role === 'monitor' ? '--endpoints' : '--qedUrls'}, or members of gossip with --join.`,
    });
  const state = flags.state;
  const { parseSignedSnapshot } = await import('../../src/protocol/proofs/proof.ts');
  const proven = flags.succession && parseSignedSnapshot(flags.succession);
  const { openAgent } = await import('../../agents/runtime/agent.ts');
  const agent = await openAgent({
    role,
    name,
    bind,
    join,
    metrics: readListenAddress(
      '--metrics-addr',
      flags['metrics-addr'],
      metricsPort > 65_535 ? 0 : metricsPort,
      {
        allowPortFallback: true,
      },
    ),
    qedUrls,
    apiKey: flags['api-key'],
    storeKey: flags['store-key'],
    ca: flags['tls-ca'] === undefined ? undefined : readText(flags['tls-ca'], '--tls-ca'),
    vkey: readLogKey(flags.vkey, policy),
    policy,
    alertsUrls: readReceivers(flags.alertsUrls),
    statePath: state,
    identityPath: flags.identity ?? (state === undefined ? undefined : `${state}/agent_key.pem`),
    passphrase: readPassphrase(),
    logger: createLogger(flags.log),
    software,
  });
  try {
    let isSuccessionProven = (): boolean => proven === undefined;
    const running = await start(agent, () => isSuccessionProven());
    stopped ??= waitForShutdown().then(() => stop.abort());
    const { waitForSuccessor } = await import('../../agents/runtime/log-closure.ts');
    const { watchHead } = await import('../../agents/runtime/log/head-watcher.ts');
    const { watchSuccession } = await import('../../agents/runtime/log/succession-watcher.ts');
    const { head } = running;
    const succession = watchSuccession({ agent, head, proven });
    isSuccessionProven = succession.isSettled;
    const isSettled = (): boolean => running.isSettled() && succession.isSettled();
    const stopWatch = watchHead({ agent, head, provesRotations });
    const closure = { agent, head, isSettled, next, policy, signal: stop.signal };
    const successor = await waitForSuccessor(closure).finally(() =>
      Promise.all([stopWatch(), succession.stop()]),
    );
    await running.close();
    // Closing waits for the last responses, and the log can put a fork in them.
    if (!successor || (agent.health() === 'ready' && isSettled())) return successor;
    if (stop.signal.aborted) return undefined;
    if (state === undefined && agent.health() === 'tampering')
      throw new QedError('consistency-mismatch', 'tampering was proven before the switch to the successor');
    if (state === undefined)
      throw new QedError('server-failed', 'the last responses of the closed log could not be verified', {
        hint: 'An agent without --state cannot check them again.',
      });
  } finally {
    await agent.close();
  }
  return runAgent(flags, options, start);
}
