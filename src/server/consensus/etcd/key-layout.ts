// Key layout and value encoding in etcd. All keys are under <prefix>/<origin>/:
//
//   log                              the current epoch: JSON with a MAC
//   <epoch>/records/<id>.<n>         a record whose first n chunks are under parts/
//   <epoch>/parts/<id>.<n>/<i>       chunk i of a record too large for one request
//   <epoch>/last                     written with each record, to track the latest revision
//   <epoch>/members/<node id>        a node and its addresses: JSON with a MAC
//   <epoch>/durable/<node id>        the highest revision a voter has stored durably
//   <epoch>/forgotten                compacted revision: records up to it may be deleted
//   <epoch>/leader, terms, heir      leader, term and transferee (leader-lease.ts)
//
// A record's index is its create revision plus `base`, the last index before this epoch. Record
// keys are immutable, so etcd's history compaction does not affect them.
//
// The MAC is an HMAC whose secret requires the signing key. Write access to etcd
// alone is not enough to add records or members.
import { createHash, timingSafeEqual } from 'node:crypto';
import { z } from 'zod';
import {
  concat,
  decodeHex,
  decodeJson,
  decodeUtf8,
  encodeHex,
  encodeUtf8,
} from '../../../core/crypto/encoding.ts';
import { checkNode, formatJson, type MemberRecord, type NodeRecord } from '../peers/members.ts';
import { type KeyValue } from './client.ts';
import { formatTag } from '../../../core/base/versions.ts';

/** Computes a 32-byte MAC over `purpose` and `content` with the log's secret. */
export type MacFunction = (purpose: string, content: Uint8Array) => Uint8Array;

/** A continuous period during which a log is stored in an etcd cluster. */
export interface Epoch {
  readonly id: string;
  readonly base: number;
}

const MAC_BYTES = 32;
const ID_BYTES = 16;
/** Below etcd's limit of 1.5 MiB for a request. */
const CHUNK_BYTES = 1024 * 1024;

export class LogKeys {
  readonly log: string;
  readonly #root: string;

  constructor(prefix: string, origin: string) {
    this.#root = `${prefix}/${encodeURIComponent(origin)}/`;
    this.log = `${this.#root}log`;
  }

  of({ id }: Pick<Epoch, 'id'>) {
    const under = `${this.#root}${id}/`;
    return {
      records: `${under}records/`,
      parts: `${under}parts/`,
      last: `${under}last`,
      members: `${under}members/`,
      durable: `${under}durable/`,
      forgotten: `${under}forgotten`,
      leader: `${under}leader`,
      terms: `${under}terms`,
      heir: `${under}heir`,
    } as const;
  }
}
export type EpochKeys = ReturnType<LogKeys['of']>;

// --- request builders

export const base64 = (text: string | Uint8Array): string => Buffer.from(text).toString('base64');

/** The range of all keys with this prefix. */
export function under(prefix: string) {
  const end = Buffer.from(prefix);
  end[end.length - 1]! += 1;
  return { key: base64(prefix), range_end: base64(end) };
}

export const one = (key: string) => ({ key: base64(key) });
export const put = (key: string, value: string | Uint8Array, lease?: string) => ({
  request_put: { key: base64(key), value: base64(value), ...(lease === undefined ? {} : { lease }) },
});
export const range = (what: object) => ({ request_range: what });
export const remove = (what: object) => ({ request_delete_range: what });
export const isAbsent = (key: string) => ({
  key: base64(key),
  target: 'CREATE',
  result: 'EQUAL',
  create_revision: '0',
});
export const isPresent = (key: string) => ({ ...isAbsent(key), result: 'GREATER' });
export const isCreatedAt = (key: string, revision: number) => ({
  ...isAbsent(key),
  create_revision: String(revision),
});
/** Compares the mod revision of a key, or of all keys in a range. */
export const modRevision = (keys: object, result: 'LESS' | 'EQUAL' | 'GREATER', revision: number) => ({
  ...keys,
  target: 'MOD',
  result,
  mod_revision: String(revision),
});

export const textOf = (kv: KeyValue | undefined) => kv && Buffer.from(kv.value).toString();

// --- epoch

const epochSchema = z.strictObject({
  format: z.literal(formatTag('etcd')),
  id: z.string().regex(/^[0-9a-f]{16}$/),
  base: z.number().int().min(0),
  mac: z.string(),
});

export function formatEpoch({ id, base }: Epoch, mac: MacFunction): string {
  const content = { format: formatTag('etcd'), id, base };
  return JSON.stringify({ ...content, mac: encodeHex(mac('log', encodeUtf8(JSON.stringify(content)))) });
}

/** Returns undefined if the value is malformed or its MAC is invalid. */
export function parseEpoch(value: Uint8Array, mac: MacFunction): Epoch | undefined {
  const parsed = epochSchema.safeParse(decodeJson(value));
  if (!parsed.success) return undefined;
  const { id, base } = parsed.data;
  const epoch = { id, base };
  return formatEpoch(epoch, mac) === decodeUtf8(value) ? epoch : undefined;
}

// --- members

const memberSchema = z.strictObject({ node: z.unknown(), mac: z.string() });

export function formatNode({ id }: Pick<Epoch, 'id'>, node: NodeRecord, mac: MacFunction): string {
  const { nodeId, nodeKey, raftAddr, httpAddr, mgmtAddr } = node;
  const content = formatJson({ nodeId, nodeKey, raftAddr, httpAddr, mgmtAddr });
  const tag = encodeHex(mac('member', encodeUtf8(`${id}\n${content}`)));
  return `{"node":${content},"mac":"${tag}"}`;
}

export function parseMember(
  epoch: Pick<Epoch, 'id'>,
  kv: KeyValue,
  mac: MacFunction,
): MemberRecord | undefined {
  const parsed = memberSchema.safeParse(decodeJson(kv.value));
  if (!parsed.success) return undefined;
  try {
    const node = checkNode(parsed.data.node);
    return formatNode(epoch, node, mac) === decodeUtf8(kv.value)
      ? { ...node, id: kv.create_revision }
      : undefined;
  } catch {
    return undefined;
  }
}

// --- records

/** The first 16 bytes of SHA-256(record), in hex: the same record has the same key. */
export function idOf(record: Uint8Array): string {
  return createHash('sha256')
    .update(record)
    .digest('hex')
    .slice(0, 2 * ID_BYTES);
}

export interface SplitRecord {
  /** `<id>.<n>` */
  readonly name: string;
  /** The first n chunks. */
  readonly parts: readonly Uint8Array[];
  /** The final chunk, followed by the MAC of the whole record. */
  readonly value: Uint8Array;
}

export function splitRecord(epoch: Pick<Epoch, 'id'>, record: Uint8Array, mac: MacFunction): SplitRecord {
  const parts: Uint8Array[] = [];
  let rest = record;
  for (; rest.length > CHUNK_BYTES; rest = rest.subarray(CHUNK_BYTES))
    parts.push(rest.subarray(0, CHUNK_BYTES));
  return {
    name: `${idOf(record)}.${parts.length}`,
    parts,
    value: concat(rest, recordMac(epoch, record, mac)),
  };
}

/** Returns undefined if the MAC or name does not match the record. */
export function joinRecord(
  epoch: Pick<Epoch, 'id'>,
  { name, parts, value }: SplitRecord,
  mac: MacFunction,
): Uint8Array | undefined {
  const end = value.length - MAC_BYTES;
  if (end < 0) return undefined;
  const record = parts.length === 0 ? value.subarray(0, end) : concat(...parts, value.subarray(0, end));
  const isOurs = timingSafeEqual(value.subarray(end), recordMac(epoch, record, mac));
  return isOurs && name === `${idOf(record)}.${parts.length}` ? record : undefined;
}

function recordMac({ id }: Pick<Epoch, 'id'>, record: Uint8Array, mac: MacFunction): Uint8Array {
  return mac('record', concat(decodeHex(id)!, record));
}

const NAME = /^[0-9a-f]{32}\.(\d)$/;

/** The number of separately stored chunks. Undefined for an invalid record name. */
export function partsOf(name: string): number | undefined {
  const count = NAME.exec(name)?.[1];
  return count === undefined ? undefined : Number(count);
}
