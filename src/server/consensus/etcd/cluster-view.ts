// Reads the metadata of the log and its nodes from etcd in one linearizable transaction.
import { type MemberRecord } from '../peers/members.ts';
import { type EtcdClient } from './client.ts';
import {
  isCreatedAt,
  one,
  parseEpoch,
  parseMember,
  range,
  under,
  type Epoch,
  type EpochKeys,
  type MacFunction,
  modRevision,
  textOf,
} from './key-layout.ts';

export interface ClusterView {
  /** The revision of etcd at which the view was read. */
  readonly revision: number;
  /** The current epoch. Undefined if the key is missing or its MAC is invalid. */
  readonly life: Epoch | undefined;
  /** The mod revision of the epoch key. */
  readonly lifeRevision: number;
  /** Revision of the last record; 0 before the first one. */
  readonly last: number;
  readonly compacted: number;
  readonly members: readonly MemberRecord[];
  /** The highest durably stored revision, by node id. */
  readonly durable: ReadonlyMap<string, number>;
  /** Value of the leader key: node id and lease id. */
  readonly leader: string | undefined;
  readonly term: number;
  /** Target of a pending leadership transfer. */
  readonly transferee: string | undefined;
}

export async function readClusterView(
  client: EtcdClient,
  logKey: string,
  epoch: Epoch,
  keys: EpochKeys,
  mac: MacFunction,
): Promise<ClusterView> {
  const wanted = [
    one(logKey),
    one(keys.last),
    one(keys.forgotten),
    under(keys.members),
    under(keys.durable),
    one(keys.leader),
    one(keys.terms),
    one(keys.heir),
  ];
  const { header, responses } = await client.txn({ success: wanted.map(range) });
  const [log, last, compacted, members, durable, leader, terms, transferee] = responses.map(({ kvs }) => kvs);
  return {
    revision: header.revision,
    life: log?.[0] && parseEpoch(log[0].value, mac),
    lifeRevision: log?.[0]?.mod_revision ?? 0,
    last: last?.[0]?.mod_revision ?? 0,
    compacted: Number(textOf(compacted?.[0]) ?? 0),
    members: (members ?? []).flatMap((kv) => parseMember(epoch, kv, mac) ?? []).sort((a, b) => a.id - b.id),
    durable: new Map((durable ?? []).map((kv) => [kv.key.slice(keys.durable.length), Number(textOf(kv))])),
    leader: textOf(leader?.[0]),
    term: terms?.[0]?.version ?? 0,
    transferee: textOf(transferee?.[0]),
  };
}

/**
 * The members that count towards a majority. A node creates its `durable` key only after the voters
 * have confirmed etcd's revision, so one that registers in a restored etcd is not among them. Until
 * the first key exists, all members count.
 */
export function votersOf({
  members,
  durable,
}: Pick<ClusterView, 'members' | 'durable'>): readonly MemberRecord[] {
  const voters = members.filter(({ nodeId }) => durable.has(nodeId));
  return voters.length > 0 ? voters : members;
}

/** Compares that hold while the members and the compacted revision are those of the view. */
export function isCurrent(keys: EpochKeys, { members, revision }: ClusterView): readonly object[] {
  return [
    modRevision(one(keys.forgotten), 'LESS', revision + 1),
    modRevision(under(keys.members), 'LESS', revision + 1),
    // A range compare does not detect deleted keys.
    ...members.map(({ nodeId, id }) => isCreatedAt(keys.members + nodeId, id)),
  ];
}
