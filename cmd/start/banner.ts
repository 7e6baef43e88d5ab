// The startup banner of a node.
import { resolve } from 'node:path';
import { withHint } from '../../src/core/base/logger.ts';
import type { Server, ServerOptions } from '../../src/server/api/server.ts';
import { software } from '../version/version.ts';
import type { StartFlags } from './flags.ts';

interface BannerOptions {
  readonly isTls: boolean;
  readonly hasConsole: boolean;
  /** The addresses that the flags, or their defaults, have asked for. */
  readonly requested: Partial<Pick<ServerOptions, 'management' | 'metrics' | 'raft' | 'gossip'>>;
}

export function formatBanner(
  { node, addresses }: Server,
  flags: StartFlags,
  { isTls, hasConsole, requested }: BannerOptions,
): string {
  const { origin, signer } = node.identity;
  const { version } = node.reader;
  const url = (address: string | null, scheme: string): string =>
    `${scheme}://${address?.replace(/^:/, 'localhost:') ?? ''}`;
  const api = url(addresses.httpAddr, isTls ? 'https' : 'http');
  const key = flags['api-key'] === undefined && flags['api-keys-file'] === undefined ? '' : ' -k <api key>';
  // The user knows a listener's address, unless its port was 0, or a default that was in use.
  const chosen = (name: keyof typeof requested, address: string | null, format = (text: string) => text) =>
    address === null || address.endsWith(`:${requested[name]?.address.port}`)
      ? []
      : [[name, format(address)] as const];
  const rows = [
    ['api', hasConsole ? `${api}   (${api}/docs)` : api],
    ...(hasConsole ? [['console', `${api}/   (open it in a browser)`] as const] : []),
    ...(addresses.publicAddr === undefined
      ? []
      : [
          [
            'public',
            `${url(addresses.publicAddr, isTls ? 'https' : 'http')}   (for a reverse proxy)`,
          ] as const,
        ]),
    ...chosen('management', addresses.mgmtAddr, (address) => url(address, isTls ? 'https' : 'http')),
    ...chosen('metrics', addresses.metricsAddr, (address) => `${url(address, 'http')}/metrics`),
    ...chosen('raft', addresses.raftAddr),
    ...chosen('gossip', addresses.gossipAddr),
    ['data', resolve(flags.path) + (version === undefined ? '' : `   (last version ${version})`)],
    ['vkey', signer.vkey],
  ];
  const lines = rows.map(([name, value]) => `  ${name.padEnd(12)}${value}`);
  const { error } = node.health.status();
  if (error?.kind === 'verification')
    return [`${software} has stopped serving the log ${origin}`, ...lines, `Reason: ${withHint(error)}`].join(
      '\n',
    );
  const action = node.isReadOnly ? 'client get --version 0' : 'add "hello"';
  const tryNext = `qed ${action} --endpoint ${api}${key}`;
  return [
    `${software} serves the log ${origin}${node.isReadOnly ? ' (read-only)' : ''}`,
    ...lines,
    'Try next, in another terminal:',
    `  ${tryNext}`,
  ].join('\n');
}
