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

export function logEvent(logger: Logger, event: NodeEvent): void {
  switch (event.kind) {
    case 'rebuilding':
      if (event.of > 0) logger.info(`reading the log: ${event.versions} of ${event.of} events`);
      return;
    case 'image-corrupt':
      logger.warn(
        `the hyper tree image is corrupt (${event.why}); moved it to ${event.aside} and rebuilding`,
      );
      return;
    case 'image-failed':
      logger.warn({ err: event.error }, 'cannot write the hyper tree image; the next start will be slower');
      return;
    case 'log-repaired':
      logger.warn(`the replicated log was repaired: ${event.repair}`);
      return;
    case 'join-ignored':
      logger.info('--join-addr is not needed: this node is a member of its cluster already');
      return;
    case 'old-data-deleted':
      logger.info(`the rebuild is complete; deleted ${event.places.join(', ')}`);
      return;
    case 'old-data-kept':
      logger.error(
        { err: event.error },
        'cannot delete the set-aside directories; delete them, because erasures do not reach them',
      );
      return;
    case 'data-moved-aside':
      logger.warn(`the data of this node was set aside: ${event.places.join(', ') || 'there was none'}`);
      return;
    case 'join-retried':
      logger.warn(`could not join (attempt ${event.tries}): ${event.why}; retrying`);
      return;
    case 'join-accepted':
      logger.info(`joined the cluster of ${event.members.join(', ')}`);
      return;
    case 'raft':
      // Important Raft transitions are logged through other events.
      logger.debug({ raft: event.event }, `raft: ${event.event.type}`);
      return;
    case 'stall':
      if (event.error) logger.warn(`appends are stalled: ${event.error.message}. ${event.error.hint ?? ''}`);
      else logger.info('the stall has cleared');
      return;
    case 'etcd-error':
      // The hint is only useful if etcd itself returned the error.
      logger.warn(
        event.error.code === 'unreachable'
          ? `${event.error.message}; retrying`
          : `${event.error.message}; retrying. ${event.error.hint ?? ''}`,
      );
      return;
    case 'members':
      if (event.members.length > 0) logger.info(`members: ${event.members.map(describeMember).join(', ')}`);
      return;
    case 'leader':
      if (event.leaderId === undefined) logger.warn('no known leader');
      else logger.info(`${event.leaderId} leads, in term ${event.term}`);
      return;
    case 'peer-refused':
      logger.warn(`a connection from ${event.remote} was rejected: ${event.why}`);
      return;
    case 'catching-up':
      logger.info('too far behind for WAL replication: fetching entries from peers');
      return;
    case 'catch-up-progress':
      logger.debug(`fetched ${event.versions} of ${event.of} events`);
      return;
    case 'snapshot-installing':
      logger.info('installing a state snapshot; the node starts serving afterwards');
      return;
    case 'snapshot-installed':
      logger.info(`installed a state snapshot of ${event.size} events`);
      return;
    case 'snapshot-failed':
      logger.warn({ err: event.error }, `could not ${event.action} a state snapshot`);
      return;
    case 'caught-up':
      logger.info('caught up with the others');
      return;
    case 'catch-up-failed':
      logger.warn({ err: event.error }, 'could not catch up; retrying');
      return;
    case 'sources-unreachable':
      logger.warn(
        `signing without the latest checkpoint from ${event.names.join(', ')} (${event.responded} other sources responded); retrying`,
      );
      return;
    case 'conflicting-checkpoint':
      logger.error(
        { checkpoint: event.note },
        `${event.from} has a checkpoint signed by the log key that is not in this node's history`,
      );
      return;
    case 'peer-missing-entries':
      logger.error(
        `${event.nodeId} lacks signed events that this node has: its data was rolled back or is corrupt`,
      );
      return;
    case 'root-mismatch':
      logger.error(
        `history digest mismatch at size ${event.size} between ${event.nodeId ?? 'this node'} and ${event.nodeId === undefined ? 'the leader' : 'this node'}: determining which has diverged`,
      );
      return;
    case 'leader-task-failed':
      logger.warn({ err: event.error }, 'periodic leader task failed; retrying');
      return;
    case 'repaired':
      logger.warn(`repaired the missing or corrupt ${event.name}`);
      return;
    case 'seal-failed':
      logger.error({ err: event.error }, 'cannot seal a segment; retrying');
      return;
    case 'purge-failed':
      logger.error({ err: event.error }, 'cannot purge erased or expired payloads from disk; retrying');
      return;
    case 'record-malformed':
      logger.error(`${event.error.message}; all nodes ignore the record, but investigate its source`);
      return;
    case 'future-timestamp':
      logger.warn(
        `the last entry is dated ${formatTime(event.time)}, in the future; timestamps are monotonic, so new entries will be too`,
      );
      return;
    case 'clock-skew':
      logger.error({ err: event.error }, 'rejected an event because of clock skew');
      return;
    case 'clock-jump':
      if (event.error) logger.error(`${event.error.message}. ${event.error.hint ?? ''}`);
      else logger.info('the clock is trusted again; expiry resumes');
      return;
    case 'reopen-due':
      logger.warn('the disk has space again; reopening the data directory');
      return;
    case 'check-failed':
      logger.warn(
        { err: event.error },
        'cannot check database files for corruption; will retry at the next start',
      );
      return;
    case 'trace-failed':
      logger.warn({ err: event.error }, 'cannot write the --trace file; recording stopped');
      return;
    case 'failed':
      if (event.error.code === 'read-only') {
        logger.warn(`${event.error.message}. ${event.error.hint ?? ''}`);
        return;
      }
      logger.error(
        { err: event.error },
        event.error.kind === 'verification'
          ? 'THIS NODE HAS STOPPED SERVING: its data cannot be trusted'
          : 'the node rejects appends',
      );
      return;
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
