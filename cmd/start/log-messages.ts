// The startup banner and the log messages for node events.
import { resolve } from 'node:path';
import type { Logger } from 'pino';
import type { MemberStatus } from '../../src/consensus/cluster-engine.ts';
import { formatTime } from '../../src/node/safety/clock-skew.ts';
import type { NodeEvent } from '../../src/node/node.ts';
import type { Server } from '../../src/server/server.ts';
import { software } from '../version/version.ts';
import type { StartFlags } from './flags.ts';

const REPEAT_INTERVAL_MS = 60_000;
const THROTTLE_KEYS_MAX = 100;

/**
 * Emits identical events at most once per `REPEAT_INTERVAL_MS`, so that recurring failures and
 * unauthenticated clients cannot flood the log.
 */
export function throttleEvents(emit: (event: NodeEvent) => void): (event: NodeEvent) => void {
  const lastEmitted = new Map<string, number>();
  return (event) => {
    const subject = throttleKey(event);
    const now = performance.now();
    if (subject !== undefined && now - (lastEmitted.get(subject) ?? -Infinity) < REPEAT_INTERVAL_MS) return;
    if (lastEmitted.size >= THROTTLE_KEYS_MAX) lastEmitted.clear();
    if (subject !== undefined) lastEmitted.set(subject, now);
    emit(event);
  };
}

/** Undefined for events that are never throttled. */
function throttleKey(event: NodeEvent): string | undefined {
  if (
    event.kind === 'catch-up-failed' ||
    event.kind === 'leader-task-failed' ||
    event.kind === 'seal-failed' ||
    event.kind === 'purge-failed'
  )
    return `${event.kind} ${String(event.error)}`;
  if (event.kind === 'etcd-error') return `${event.kind} ${event.error.message}`;
  if (event.kind === 'clock-skew' || event.kind === 'catching-up' || event.kind === 'reopen-due')
    return event.kind;
  if (event.kind === 'peer-missing-entries') return `${event.kind} ${event.nodeId}`;
  if (event.kind === 'peer-refused') return `${event.kind} ${event.why} ${event.remote}`;
  return undefined;
}

type Message = readonly [level: 'debug' | 'info' | 'warn' | 'error', text: string, fields?: object];

export function logEvent(logger: Logger, event: NodeEvent): void {
  const [level, text, fields = {}] = describeEvent(event) ?? [];
  if (level) logger[level](fields, text);
}

function describeEvent(event: NodeEvent): Message | undefined {
  switch (event.kind) {
    case 'rebuilding':
      return event.of > 0 ? ['info', `reading the log: ${event.versions} of ${event.of} events`] : undefined;
    case 'image-corrupt':
      return [
        'warn',
        `the hyper tree image is corrupt (${event.why}); moved it to ${event.aside} and rebuilding`,
      ];
    case 'image-failed':
      return [
        'warn',
        'cannot write the hyper tree image; the next start will be slower',
        { err: event.error },
      ];
    case 'log-repaired':
      return ['warn', `the replicated log was repaired: ${event.repair}`];
    case 'join-ignored':
      return ['info', '--join-addr is not needed: this node is a member of its cluster already'];
    case 'old-data-deleted':
      return ['info', `the rebuild is complete; deleted ${event.places.join(', ')}`];
    case 'old-data-kept':
      return [
        'error',
        'cannot delete the set-aside directories; delete them, because erasures do not reach them',
        { err: event.error },
      ];
    case 'data-moved-aside':
      return ['warn', `the data of this node was set aside: ${event.places.join(', ') || 'there was none'}`];
    case 'join-retried':
      return ['warn', `could not join (attempt ${event.tries}): ${event.why}; retrying`];
    case 'join-accepted':
      return ['info', `joined the cluster of ${event.members.join(', ')}`];
    case 'raft':
      // Important Raft transitions are logged through other events.
      return ['debug', `raft: ${event.event.type}`, { raft: event.event }];
    case 'stall':
      if (event.error)
        return ['warn', `appends are stalled: ${event.error.message}. ${event.error.hint ?? ''}`];
      return ['info', 'the stall has cleared'];
    case 'etcd-error':
      // The hint is only useful if etcd itself returned the error.
      return [
        'warn',
        event.error.code === 'unreachable'
          ? `${event.error.message}; retrying`
          : `${event.error.message}; retrying. ${event.error.hint ?? ''}`,
      ];
    case 'members':
      return event.members.length > 0
        ? ['info', `members: ${event.members.map(describeMember).join(', ')}`]
        : undefined;
    case 'leader':
      if (event.leaderId === undefined) return ['warn', 'no known leader'];
      return ['info', `${event.leaderId} leads, in term ${event.term}`];
    case 'peer-refused':
      return ['warn', `a connection from ${event.remote} was rejected: ${event.why}`];
    case 'catching-up':
      return ['info', 'too far behind for WAL replication: fetching entries from peers'];
    case 'catch-up-progress':
      return ['debug', `fetched ${event.versions} of ${event.of} events`];
    case 'snapshot-installing':
      return ['info', 'installing a state snapshot; the node starts serving afterwards'];
    case 'snapshot-installed':
      return ['info', `installed a state snapshot of ${event.size} events`];
    case 'snapshot-failed':
      return ['warn', `could not ${event.action} a state snapshot`, { err: event.error }];
    case 'caught-up':
      return ['info', 'caught up with the others'];
    case 'catch-up-failed':
      return ['warn', 'could not catch up; retrying', { err: event.error }];
    case 'sources-unreachable':
      return [
        'warn',
        `signing without the latest checkpoint from ${event.names.join(', ')} (${event.responded} other sources responded); retrying`,
      ];
    case 'conflicting-checkpoint':
      return [
        'error',
        `${event.from} has a checkpoint signed by the log key that is not in this node's history`,
        { checkpoint: event.note },
      ];
    case 'peer-missing-entries':
      return [
        'error',
        `${event.nodeId} lacks signed events that this node has: its data was rolled back or is corrupt`,
      ];
    case 'root-mismatch':
      return [
        'error',
        `history digest mismatch at size ${event.size} between ${event.nodeId ?? 'this node'} and ${event.nodeId === undefined ? 'the leader' : 'this node'}: determining which has diverged`,
      ];
    case 'leader-task-failed':
      return ['warn', 'periodic leader task failed; retrying', { err: event.error }];
    case 'repaired':
      return ['warn', `repaired the missing or corrupt ${event.name}`];
    case 'seal-failed':
      return ['error', 'cannot seal a segment; retrying', { err: event.error }];
    case 'purge-failed':
      return ['error', 'cannot purge erased or expired payloads from disk; retrying', { err: event.error }];
    case 'record-malformed':
      return ['error', `${event.error.message}; all nodes ignore the record, but investigate its source`];
    case 'future-timestamp':
      return [
        'warn',
        `the last entry is dated ${formatTime(event.time)}, in the future; timestamps are monotonic, so new entries will be too`,
      ];
    case 'clock-skew':
      return ['error', 'rejected an event because of clock skew', { err: event.error }];
    case 'clock-jump':
      if (event.error) return ['error', `${event.error.message}. ${event.error.hint ?? ''}`];
      return ['info', 'the clock is trusted again; expiry resumes'];
    case 'reopen-due':
      return ['warn', 'the disk has space again; reopening the data directory'];
    case 'check-failed':
      return [
        'warn',
        'cannot check database files for corruption; will retry at the next start',
        { err: event.error },
      ];
    case 'trace-failed':
      return ['warn', 'cannot write the --trace file; recording stopped', { err: event.error }];
    case 'failed':
      if (event.error.code === 'read-only') {
        return ['warn', `${event.error.message}. ${event.error.hint ?? ''}`];
      }
      return [
        'error',
        event.error.kind === 'verification'
          ? 'THIS NODE HAS STOPPED SERVING: its data cannot be trusted'
          : 'the node rejects appends',
        { err: event.error },
      ];
  }
}

function describeMember({ nodeId, raftAddr, isVoter }: MemberStatus): string {
  return `${nodeId} at ${raftAddr}${isVoter ? '' : ', not a voter yet'}`;
}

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
  const action = node.isReadOnly ? 'get --version 0' : 'add --event "hello"';
  const tryNext = `qed client ${action} --endpoint ${api}${key}`;
  return [
    `${software} serves the log ${origin}${node.isReadOnly ? ' (read-only)' : ''}`,
    ...lines,
    'Try next, in another terminal:',
    `  ${tryNext}`,
  ].join('\n');
}
