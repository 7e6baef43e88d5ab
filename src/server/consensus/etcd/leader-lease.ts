// Leader election using a lease on the `leader` key. The leader publishes snapshots and compares
// digests. Safety does not depend on it: two overlapping leaders publish identical snapshots.
//
// A leader that is behind publishes nothing, and keeps the others from doing so. So a node
// campaigns only once it has applied what was committed when it saw that there is no leader.
import { z } from 'zod';
import { timeoutSignal, type Clock } from '../../../core/base/clock.ts';
import { type EtcdClient } from './client.ts';
import { isAbsent, one, put, remove, type EpochKeys } from './key-layout.ts';
import { type ClusterView } from './cluster-view.ts';

export interface LeaderLeaseOptions {
  readonly client: EtcdClient;
  readonly keys: EpochKeys;
  readonly nodeId: string;
  readonly clock: Clock;
  /** False while this node is ineligible for leadership. A leader then steps down. */
  readonly mayLead: () => boolean;
  /** True if this node has applied all records up to the revision. */
  readonly hasApplied: (revision: number) => boolean;
}

export interface LeaderLease {
  readonly leads: (view: ClusterView) => boolean;
  /** Campaigns if there is no leader, renews the lease, or yields to the transferee. */
  readonly maintain: (view: ClusterView) => Promise<void>;
  readonly release: () => Promise<void>;
  /** Requests a leadership transfer. Can be called on any node. */
  readonly handOver: (transferee: string) => Promise<void>;
}

const grantResponse = z.object({ ID: z.string() });
const keepAliveResponse = z.object({ result: z.object({ TTL: z.string().optional() }) });
const anything = z.unknown();

/** After this time, a leader that has failed is replaced. */
const LEASE_S = 4;
/** A leader steps down this long before its lease expires, to avoid overlap with the next. */
const MARGIN_MS = 500;
/** Timeout for revoking the lease. On failure, the lease expires. */
const LEAVE_MS = 1_000;

export function createLeaderLease({
  client,
  keys,
  nodeId,
  clock,
  mayLead,
  hasApplied,
}: LeaderLeaseOptions): LeaderLease {
  let lease: string | undefined;
  let leadsUntil = -Infinity;
  /** The last revision when this vacancy began. Under load, no node is at the newest one. */
  let required: number | undefined;

  async function grant(): Promise<string> {
    return (await client.call('lease/grant', { TTL: String(LEASE_S) }, grantResponse)).ID;
  }

  async function renew(id: string): Promise<boolean> {
    const from = clock.now();
    const { result } = await client.call('lease/keepalive', { ID: id }, keepAliveResponse);
    if (!(Number(result.TTL ?? 0) > 0)) return false;
    leadsUntil = from + LEASE_S * 1000 - MARGIN_MS;
    return true;
  }

  async function campaign(): Promise<void> {
    lease ??= await grant();
    if (!(await renew(lease))) {
      lease = undefined;
      return;
    }
    const success = [put(keys.leader, nameOf(lease), lease), put(keys.terms, nodeId), remove(one(keys.heir))];
    await client.txn({ compare: [isAbsent(keys.leader)], success });
  }

  async function release(): Promise<void> {
    leadsUntil = -Infinity;
    const id = lease;
    lease = undefined;
    if (id !== undefined) await client.call('lease/revoke', { ID: id }, anything, timeoutSignal(LEAVE_MS));
  }

  const nameOf = (id: string): string => `${nodeId} ${id}`;
  const isOurs = ({ leader }: ClusterView): boolean => lease !== undefined && leader === nameOf(lease);

  return {
    leads: (view: ClusterView) => isOurs(view) && clock.now() < leadsUntil,
    maintain: async (view: ClusterView) => {
      const { transferee, leader } = view;
      const isAnother = transferee !== undefined && transferee !== nodeId;
      required = leader === undefined ? (required ?? view.last) : undefined;
      if (isOurs(view)) {
        if (isAnother || !mayLead()) await release();
        else if (!(await renew(lease!))) lease = undefined;
      } else if (required !== undefined && !isAnother && mayLead() && hasApplied(required)) await campaign();
    },
    release,
    handOver: async (transferee: string) => {
      const id = await grant();
      await client.txn({ success: [put(keys.heir, transferee, id)] });
    },
  };
}

/** The node id in the key of the leader. */
export function leaderName(leader: string | undefined): string | undefined {
  return leader?.split(' ')[0];
}
