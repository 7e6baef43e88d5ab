// The loop that all agents share: polls the log's latest head, passes it to the tracker, and
// reports outages, rollbacks and withheld proofs.
//
// A rollback is `stale`, not tampering, because an old snapshot is authentic. Appending different
// events to it would produce conflicting heads.
import { type QedError } from '../../../src/core/base/errors.ts';
import { repeat, sleep } from '../../../src/core/base/sleep.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { openSnapshot, type SnapshotHead } from '../../../src/core/verify/snapshot-head.ts';
import { signedSize } from '../../../src/core/verify/tracker.ts';
import { type Agent } from '../agent.ts';
import { declareHeadChecks, POLL_OVERDUE_MS } from '../readiness.ts';
import { HeadTracker } from '../snapshots/head-tracker.ts';
import { createLogClient, remoteError, type LogClient } from './log-client.ts';
import { type TrustedLog } from './resolve-trust.ts';

export interface FollowTiming {
  /** Polling interval. */
  readonly everyMs: number;
  /** Time allowed for a snapshot to reach every node, every store and gossip. */
  readonly maxLagMs: number;
  /** Time without a usable response before an outage is reported. */
  readonly maxOutageMs: number;
}

export const followTiming: FollowTiming = { everyMs: 2_000, maxLagMs: 10_000, maxOutageMs: 15_000 };

export interface LogNode {
  readonly url: string;
  readonly client: LogClient;
}

/** A node that claims to be empty has neither a head nor an error. */
export interface PolledNode extends LogNode {
  readonly head?: SnapshotHead | undefined;
  readonly error?: QedError;
}

export interface Poll {
  /** The most advanced first. */
  readonly nodes: readonly PolledNode[];
  /** The size that was signed `maxLagMs` ago. Anything below it lags, at any append rate. */
  readonly expected: number;
  /** A node reported an empty log, and no signed snapshot is known. */
  readonly isEmpty: boolean;
}

export interface FollowOptions {
  readonly now: () => number;
  readonly timing?: Partial<FollowTiming> | undefined;
  /** The nodes to poll. By default one node at a time, with failover. */
  readonly nodes?: () => Promise<readonly LogNode[]>;
  /** The latest previously seen snapshot at or before a version. */
  readonly before?: (version: number) => Promise<SignedSnapshot | undefined>;
  /** Called when the verified head has grown. */
  readonly onVerified?: () => void;
  readonly onPolled?: (poll: Poll, tracker: HeadTracker) => void;
}

/** How long a successful poll counts. On a busy log, it confirms the size of the previous one. */
export function pollMaxAgeMs({ everyMs, maxOutageMs }: FollowTiming): number {
  return 2 * everyMs + Math.max(maxOutageMs, POLL_OVERDUE_MS);
}

export async function followLog(
  agent: Pick<Agent, 'state' | 'source' | 'primitives' | 'conditions' | 'readiness' | 'alert' | 'logger'>,
  { trust }: Pick<TrustedLog, 'trust'>,
  options: FollowOptions,
) {
  const { primitives, conditions } = agent;
  const { now } = options;
  const { log } = trust;
  const timing = { ...followTiming, ...options.timing };
  const anyNode = [{ url: log.name, client: createLogClient(agent.source, Date.now) }];
  const stop = new AbortController();
  const onFailure = (error: unknown): void => agent.logger.error({ err: error }, 'cannot verify a head');
  let wake = new AbortController();
  let nodes: readonly PolledNode[] = options.nodes ? [] : anyNode;
  const tracker = await HeadTracker.open({
    ...agent,
    ...options,
    trust,
    log,
    raise: agent.alert,
    provers: () => nodes,
    onFailure,
    signal: stop.signal,
  });
  const confirm = declareHeadChecks(agent.readiness, pollMaxAgeMs(timing), now);
  /** The signed sizes that are not expected everywhere yet, oldest first. */
  const sizes: { readonly size: number; readonly at: number }[] = [];
  let expected = 0;
  let claimsEmpty = false;
  // The claim is unsigned. Like an old snapshot, it stands until any source shows a newer one.
  const isEmpty = (): boolean => claimsEmpty && tracker.knownSize() === 0 && signedSize(tracker.saved) === 0;

  async function pollNode({ url, client }: LogNode): Promise<PolledNode> {
    try {
      const signed = await client.latest();
      const head = signed && openSnapshot(trust, signed, 'live', primitives);
      if (head) await tracker.save(head.signed).catch(onFailure);
      return { url, client, head };
    } catch (error) {
      return { url, client, error: remoteError(error) };
    }
  }

  async function poll(): Promise<void> {
    const polled = await Promise.all(((await options.nodes?.()) ?? anyNode).map(pollNode));
    nodes = polled.sort((a, b) => (b.head?.size ?? 0) - (a.head?.size ?? 0));
    const served = nodes.flatMap(({ head }) => head ?? []);
    for (const { signed } of served) await tracker.verify(signed).catch(onFailure);
    if (served.length > 0) await tracker.link();
    claimsEmpty = nodes.some(({ head, error }) => !head && !error);
    if (tracker.head || isEmpty()) confirm(tracker.saved, served);
    const size = signedSize(tracker.saved);
    if (size !== sizes.at(-1)?.size) sizes.push({ size, at: now() });
    while (sizes[0] && now() - sizes[0].at >= timing.maxLagMs) expected = sizes.shift()!.size;
    for (const { client, head } of nodes) if (!tracker.head || !head || head.size < size) client.failover();
    watchNodes();
    tracker.watch(timing.maxOutageMs);
    options.onPolled?.({ nodes, expected, isEmpty: isEmpty() }, tracker);
  }

  function watchNodes(): void {
    for (const { url, error } of nodes) {
      const message = `the latest snapshot from ${url} is not signed by ${log.name}: ${error?.message ?? ''}`;
      conditions.set(
        'inconsistent',
        `node ${url}`,
        error?.kind === 'verification' ? { message, code: error.code } : undefined,
      );
    }
    // A separate subject, because an open outage would suppress it as a duplicate.
    const outdated = nodes.find(({ error }) => error?.code === 'trust-outdated')?.error;
    conditions.set(
      'outage',
      'trust',
      outdated && { code: outdated.code, message: `${outdated.message}. ${outdated.hint ?? ''}` },
    );
    const { head, error } = nodes[0] ?? {};
    if (nodes.every((node) => node.error)) {
      const message = `cannot fetch the latest snapshot of ${log.name}: ${error?.message ?? 'no node is known'}`;
      conditions.set('outage', 'log', { message, code: error?.code }, timing.maxOutageMs);
      return;
    }
    conditions.set('outage', 'log');
    const size = head?.size ?? 0;
    const message = `${log.name} serves ${size} events, but has signed ${expected}`;
    // With failover, the next polls ask other nodes, which may be up to date.
    const afterMs = options.nodes ? 0 : 2 * timing.everyMs;
    conditions.set('stale', 'log', size < expected ? { message, code: 'head-rollback' } : undefined, afterMs);
  }

  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      wake = new AbortController();
      await poll().catch(onFailure);
      await sleep(timing.everyMs, wake.signal);
    }
  }

  const running = run();
  // A separate loop, so that many withheld proofs do not delay the polls.
  const stopRetries = repeat(timing.everyMs, () => tracker.retry().catch(onFailure));
  return {
    tracker,
    /** True if a node reported an empty log in the last poll, and no signed snapshot is known. */
    isEmpty,
    /** Polls immediately. */
    recheck: () => wake.abort(),
    close: async () => {
      stop.abort();
      wake.abort();
      await Promise.all([running, stopRetries(), tracker.idle()]);
    },
  };
}
