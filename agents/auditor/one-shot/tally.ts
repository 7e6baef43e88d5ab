// What `qed audit` collects while it reads a log. The tally is saved in the replica's database
// after every segment, so that an interrupted audit continues there and reports the whole.
import { z } from 'zod';
import { decodeJson, encodeHex, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { KIND } from '../../../src/core/protocol/entry-kinds.ts';
import { type AuditReplica } from '../../../src/server/replay/audit-replica.ts';
import { timeOf } from '../../../src/server/replay/public-rules.ts';
import { type Progress } from '../../../src/server/replay/replay.ts';
import { type Tree } from '../../../src/server/replay/tile-reader.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../src/core/trees/history/entry.ts';
import { indexChange } from './changes.ts';
import { changeIndexSchema } from './saved-state.ts';

const count = z.int().min(0);
const tallySchema = z.strictObject({
  /** The name of the audited copy. */
  source: z.string(),
  /** The first version to read. An earlier audit verified those before it. */
  first: count,
  /** The number of entries that an earlier audit has put into `changeIndex`. */
  indexed: count,
  /** The time at which the reading began, in Unix milliseconds from the auditor's clock. */
  startTime: count,
  /** The size of the log at `startTime`. */
  startSize: count,
  /** The next version to read. */
  next: count,
  /** The log time of version 0. */
  firstTime: count.optional(),
  /** Undefined if the audit leaves out payloads. */
  payloads: z.strictObject({ present: count, erased: count, expired: count, withheld: count }).optional(),
  /** The versions of the erasures from `first` on. */
  erasures: z.array(count),
  changeIndex: changeIndexSchema,
});
const savedSchema = z.strictObject({
  tally: tallySchema,
  trees: z.array(z.strictObject({ size: count, root: z.string() })),
});

export type Tally = z.output<typeof tallySchema>;

const TALLY = encodeUtf8('xt');

/** Adds the entries of a segment. The replay counts their payloads itself. */
export function addSegment(tally: Tally, { size, entries }: Progress): void {
  for (let at = 0; at < entries.length; at += ENTRY_BYTES) {
    const version = size - (entries.length - at) / ENTRY_BYTES;
    const kind = entries[at + ENTRY_KIND_AT]!;
    if (kind === KIND.erasure) tally.erasures.push(version);
    if (version === 0) tally.firstTime = timeOf({ entries });
    if (version >= tally.indexed) indexChange(tally.changeIndex, kind, version);
  }
  tally.next = size;
}

/** `trees` are all those whose erasures and policies may have excused a missing payload. */
export function saveTally({ store }: AuditReplica, tally: Tally, trees: readonly Tree[]): Promise<void> {
  const saved = { tally, trees: trees.map(({ size, root }) => ({ size, root: encodeHex(root) })) };
  const value = encodeUtf8(JSON.stringify(saved));
  return store.write([{ type: 'put', key: TALLY, value }], { durable: false });
}

/**
 * The tally of an unfinished audit that began like `fresh`. Undefined unless `tree` extends all the
 * trees that it relied on: otherwise a log could show an erasure once, and then drop it.
 */
export async function loadTally(replica: AuditReplica, fresh: Tally, tree: Tree): Promise<Tally | undefined> {
  const row = replica.store.get(TALLY);
  const saved = savedSchema.safeParse(row && decodeJson(row)).data;
  if (!saved || !isSameAudit(saved.tally, fresh)) return undefined;
  for (const { size, root } of saved.trees)
    if (size > tree.size || encodeHex(await tree.rootAt(size)) !== root) return undefined;
  return saved.tally;
}

export function dropTally({ store }: AuditReplica): Promise<void> {
  return store.write([{ type: 'del', key: TALLY }]);
}

function isSameAudit(a: Tally, b: Tally): boolean {
  const isSameScope = (a.payloads === undefined) === (b.payloads === undefined);
  return isSameScope && a.source === b.source && a.first === b.first;
}
