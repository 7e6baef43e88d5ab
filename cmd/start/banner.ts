// The startup banner of a node.
import { resolve } from 'node:path';
import { withHint } from '../../src/core/base/logger.ts';
import type { Server } from '../../src/server/api/server.ts';
import { software } from '../version/version.ts';
import type { StartFlags } from './flags.ts';

export function formatBanner(
  { node, addresses }: Server,
  flags: StartFlags,
  { isTls, hasConsole }: { readonly isTls: boolean; readonly hasConsole: boolean },
): string {
  const { origin, nodeId, signer } = node.identity;
  const { version } = node.reader;
  const url = (address: string | null, scheme: string): string =>
    `${scheme}://${address?.replace(/^:/, 'localhost:') ?? ''}`;
  const api = url(addresses.httpAddr, isTls ? 'https' : 'http');
  const key = flags['api-key'] === undefined && flags['api-keys-file'] === undefined ? '' : ' -k <api key>';
  const rows = [
    ['api', hasConsole ? `${api}   (${api}/docs)` : api],
    ...(hasConsole ? [['console', `${api}/   (open it in a browser)`] as const] : []),
    ['management', url(addresses.mgmtAddr, isTls ? 'https' : 'http')],
    ['metrics', `${url(addresses.metricsAddr, 'http')}/metrics`],
    ['raft', addresses.raftAddr ?? ''],
    ...(flags.engine === 'etcd' ? [['etcd', flags['etcd-endpoints']?.join() ?? ''] as const] : []),
    ['gossip', addresses.gossipAddr ?? 'off'],
    ['data', resolve(flags.path) + (version === undefined ? '' : `   (last version ${version})`)],
    ['node', nodeId],
    ['origin', origin],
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
