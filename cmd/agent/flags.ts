// Flags common to all agents. --alertsUrls may precede or follow the agent name.
import { type InferredOptionTypes } from 'yargs';
import type { AgentOptions } from '../../agents/runtime/agent.ts';
import { dialAddress } from '../../src/server/gossip/address.ts';
import { createLogger, restrictNewFiles, logOption, readListenAddress } from '../cli/daemon.ts';
import { readCount, readUrls, splitList, usage, listOption, readCa } from '../cli/flags.ts';
import { software } from '../version/version.ts';
import { readPassphrase } from '../cli/passphrase.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const alertsOption = {
  alertsUrls: {
    ...listOption,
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
    join: { ...listOption, describe: 'Gossip members to join, comma-separated: host:port or multiaddr' },
    node: { type: 'string', describe: 'Display name of the agent' },
    'api-key': { alias: 'k', type: 'string', describe: 'API key of the log; prefer QED_API_KEY' },
    'store-key': {
      type: 'string',
      describe: 'API key of the snapshot stores; prefer QED_STORE_KEY',
    },
    'tls-ca': { type: 'string', describe: 'Additional CA certificates for nodes, stores and webhooks, PEM' },
    trust: { ...trustOption, defaultDescription: 'trust on first use' },
    'state-dir': {
      type: 'string',
      describe: 'Directory for verified state; without it, state is lost on exit',
    },
    identity: {
      type: 'string',
      describe: 'Agent key file, created if missing',
      defaultDescription: '<state-dir>/agent_key.pem',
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
  ({ pubUrls: { ...listOption, alias: 'pub-urls', describe } }) as const;

/** In memory, a snapshot takes about three kilobytes. */
const KEEP_IN_MEMORY = 10_000;
const KEEP_ON_DISK = 100_000;

export const keepOption = (describe: string) =>
  ({
    keep: {
      type: 'number',
      describe,
      defaultDescription: `${KEEP_ON_DISK}, or ${KEEP_IN_MEMORY} without --state-dir`,
    },
  }) as const;

export function readKeep({
  keep,
  'state-dir': state,
}: AgentFlags & { readonly keep: number | undefined }): number {
  if (keep === undefined) return state === undefined ? KEEP_IN_MEMORY : KEEP_ON_DISK;
  return readCount(keep, '--keep');
}

/** A slash at the end of a webhook's URL is significant. */
export function readReceivers(given: AgentFlags['alertsUrls']): readonly string[] {
  return splitList(given).flatMap((text) =>
    readUrls(text, '--alertsUrls').map((url) => (text.endsWith('/') ? `${url}/` : url)),
  );
}

export const qedUrlsOption = {
  qedUrls: { ...listOption, alias: 'qed-urls', describe: 'Nodes of the log, comma-separated' },
} as const;

export type AgentFlags = InferredOptionTypes<ReturnType<typeof agentOptions>>;

export interface RoleOptions {
  readonly role: AgentOptions['role'];
  readonly port: number;
  readonly qedUrls: readonly string[];
}

/** Opens the runtime of an agent until the command ends. */
export async function startAgent(flags: AgentFlags, options: RoleOptions, context: ProcessContext) {
  const { role, port, qedUrls } = options;
  restrictNewFiles();
  const name = flags.node ?? `${role}0`;
  const bind = readListenAddress('--bind', flags.bind, port, { allowPortFallback: true });
  const metricsPort = bind.address.port + 10_000;
  const join = splitList(flags.join);
  for (const address of join) dialAddress(address, '--join');
  if (join.length + qedUrls.length === 0)
    throw usage('no log nodes or gossip peers specified', {
      hint: `Specify log nodes with ${role === 'monitor' ? '--endpoints' : '--qedUrls'}, or members of gossip with --join.`,
    });
  const state = flags['state-dir'];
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
    ca: readCa(flags['tls-ca']),
    trust: flags.trust === undefined ? undefined : readTrust(flags.trust),
    alertsUrls: readReceivers(flags.alertsUrls),
    statePath: state,
    identityPath: flags.identity ?? (state === undefined ? undefined : `${state}/agent_key.pem`),
    passphrase: readPassphrase(),
    logger: createLogger(flags.log),
    software,
  });
  context.defer(agent.close);
  return agent;
}
