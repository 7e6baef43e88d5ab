// Flags common to all agents. --alertsUrls may precede or follow the agent name.
import { type InferredOptionTypes } from 'yargs';
import type { Agent, AgentOptions } from '../../agents/runtime/agent.ts';
import type { SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { formatVkey, type Verifier } from '../../src/crypto/vkey.ts';
import { dialAddress } from '../../src/gossip/address.ts';
import { createLogger, hardenProcess, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { readCount, readText, readUrls, readVkey, splitList, usage } from '../cli/flags.ts';
import { software } from '../version/version.ts';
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
  throw usage(`--policy: the policy does not cover the log ${formatVkey(log)}`);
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

export type AgentFlags = InferredOptionTypes<ReturnType<typeof agentOptions>>;

export interface RoleOptions {
  readonly role: AgentOptions['role'];
  readonly port: number;
  readonly qedUrls: readonly string[];
  readonly policy?: Policy | undefined;
}

export interface Role {
  /** The latest head, once everything up to it has been processed. */
  readonly head: () => SignedSnapshot | undefined;
  readonly close: () => Promise<void>;
}

/** Runs an agent until shutdown. `start` starts its role. */
export async function runAgent(
  flags: AgentFlags,
  options: RoleOptions,
  start: (agent: Agent) => Promise<Role>,
): Promise<void> {
  const { role, port, qedUrls, policy } = options;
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
    alertsUrls: readReceivers(flags.alertsUrls),
    statePath: state,
    identityPath: flags.identity ?? (state === undefined ? undefined : `${state}/agent_key.pem`),
    passphrase: readPassphrase(),
    logger: createLogger(flags.log),
    software,
  });
  try {
    const { watchFirstSnapshot } = await import('../../agents/runtime/log/first-snapshot.ts');
    const running = await start(agent);
    const stopWatch = watchFirstSnapshot(agent.conditions, running.head);
    await waitForShutdown();
    await stopWatch();
    await running.close();
  } finally {
    await agent.close();
  }
}
