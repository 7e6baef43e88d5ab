// Builds a range of stored blocks with its proof. Blocks mix tenants: the caller must authorize
// a reader of all of them. They hold no payload that a list of the same versions would not return.
import { QedError } from '../../../core/base/errors.ts';
import { BLOCK_EVENTS } from '../../../core/protocol/blocks/entry-block.ts';
import { split } from '../../storage/segments/layout.ts';
import { type RawBlock } from '../../../core/protocol/blocks/raw-block.ts';
import {
  RANGE_EVENTS_MAX,
  RANGE_PLAIN_BYTES_MAX,
  type StoredRange,
} from '../../../core/protocol/blocks/stored-range.ts';
import { inclusionsProof } from '../../../core/trees/history/reader.ts';
import { pinSnapshot } from '../../state/event-page.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type StateReader } from '../../state/state-machine.ts';

export interface StoredRangeRequest {
  readonly from: number;
  readonly limit: number;
  /** The last version of the snapshot. */
  readonly at: number;
}

/** For the entries, and again for the payloads. A response stays below the limit of clients. */
const STORED_BYTES_MAX = 1.5 * 1024 * 1024;

export async function proveStoredRange(
  state: StateReader,
  { from, limit, at }: StoredRangeRequest,
): Promise<StoredRange> {
  const { entries, payloads, balloon } = state;
  await entries.load([at, at + 1], () => pinSnapshot(state, at));
  if (from > at) throw new QedError('version-unknown', `the snapshot ends at version ${at}, before ${from}`);
  const wanted = versionsFrom(from, Math.min(limit, RANGE_EVENTS_MAX, at + 1 - from));
  const { count, blocks } = await payloads.blocks(wanted, {
    stored: STORED_BYTES_MAX,
    plain: RANGE_PLAIN_BYTES_MAX,
  });
  const runs = await entries.loadHeaders(wanted.slice(0, count), () => packedRuns(state, from, from + count));
  const { end } = runs.at(-1)!;
  // An erased payload stays in its block until the purge. This check must follow all waiting.
  const isSendable = ({ versions }: RawBlock) =>
    versions[0]! < end && versions.every((version) => payloads.erasedBy(version) === undefined);
  return entries.load([from, end - 1, at], () => ({
    first: from,
    end,
    history: inclusionsProof(balloon.view, wanted.slice(0, end - from), at + 1),
    runs,
    payloads: blocks.filter(isSendable),
  }));
}

function packedRuns({ entries }: StateReader, from: number, to: number): StoredRange['runs'] {
  const runs = [];
  let size = 0;
  for (const [first, end] of split(from, to, BLOCK_EVENTS)) {
    const bytes = entries.packed(first, end);
    runs.push({ first, end, bytes });
    if ((size += bytes.length) > STORED_BYTES_MAX) break;
  }
  return runs;
}
