// Checks that a successor logged its predecessor's configuration before its first client event.
// Version 0 commits to the predecessor's root, so reading that log needs no trust and no log key.
import { QedError } from '../base/errors.ts';
import { type Hash } from '../crypto/hash.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { predecessorEvent, type Predecessor } from '../protocol/system-events/closing.ts';
import { EMPTY_VIEW, systemEventOf, type LogView } from '../protocol/system-events/index.ts';
import { minimumAgeAt } from '../protocol/system-events/retention.ts';
import { planSystemEvent } from '../state/system-rows.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { differenceFrom, type Difference } from './config-difference.ts';
import { readEvents, type ReplayedEvent } from './events.ts';
import { type HeaderReader } from './log-source.ts';
import { timeOf, violation, type Violation } from './public-rules.ts';
import { type Tree } from './tile-reader.ts';
import { readEntries } from './tile-source.ts';

export interface ReadableLog {
  readonly tree: Tree;
  readonly headers: HeaderReader;
}

/** Opens the tree with exactly this size and root. */
export type OpenPredecessor = (predecessor: Predecessor) => Promise<ReadableLog>;

/**
 * `pending`: the take-over is unfinished, but no client event or closing is logged yet. The
 * configuration may change again once it has matched.
 */
export async function checkTakeOver(
  hash: Hash,
  log: ReadableLog,
  open: OpenPredecessor,
): Promise<'verified' | 'pending' | Violation> {
  let compare: Difference | undefined;
  let config = EMPTY_VIEW;
  let difference: string | undefined;
  for await (const event of eventsOf(hash, log, () => true)) {
    compare ??= differenceFrom(
      hash,
      await configToTakeOver(hash, await open(predecessorOf(event)), event.time),
    );
    // The next log takes over only what this one has, so a closing would drop the rest for good.
    if (event.kind === KIND.client || event.kind === KIND.closing) {
      const what = event.kind === KIND.client ? 'is a client event' : 'closes the log';
      const message = `version ${event.version} ${what}, but the log has not taken over its predecessor's ${difference}`;
      return violation('take-over', event.version, 'log-invalid', message);
    }
    config = configAfter(hash, config, event);
    difference = compare(config, event.time);
    if (difference === undefined) return 'verified';
  }
  return 'pending';
}

function predecessorOf({ kind, payload }: ReplayedEvent): Predecessor {
  const predecessor = kind === KIND.predecessor && payload && predecessorEvent.decode(payload);
  if (predecessor) return predecessor;
  throw new QedError('bad-request', 'a predecessor was given, but version 0 of the log names none');
}

/** `start` is the time of the successor's version 0. */
async function configToTakeOver(hash: Hash, log: ReadableLog, start: number): Promise<LogView> {
  let config = EMPTY_VIEW;
  for await (const event of eventsOf(hash, log, configures)) config = configAfter(hash, config, event);
  if (config.policies.values().every((policy) => minimumAgeAt(policy, start) === 0)) return config;
  // Backdating would skip the delay of a lower minimum age. It is not a violation, because the old
  // log may be dated in the future.
  const { tree } = log;
  const end = timeOf({ entries: await readEntries(tree, tree.size - 1, tree.size) }) ?? Infinity;
  if (start >= end - SKEW_MS) return config;
  throw new QedError(
    'busy',
    "cannot confirm the take-over: it is dated before the predecessor's last entry",
    {
      hint: 'Check the clocks of both logs, and whether this log has lowered a minimum age.',
    },
  );
}

function configures(kind: number): boolean {
  return systemEventOf(kind)?.apply !== undefined;
}

function configAfter(hash: Hash, before: LogView, { payload, header, ...event }: ReplayedEvent): LogView {
  if (!payload || !configures(event.kind)) return before;
  const planned = planSystemEvent(hash, { ...event, payload, tenantId: header.tenantId }, before);
  if (typeof planned === 'string') throw new QedError('log-invalid', planned);
  return planned.view;
}

async function* eventsOf(
  hash: Hash,
  { tree, headers }: ReadableLog,
  isWanted: (kind: number) => boolean,
): AsyncGenerator<ReplayedEvent> {
  for await (const { name, entries } of tree.bundles(0)) {
    for (const [at, entry] of entries.entries()) {
      if (entry.length !== ENTRY_BYTES)
        throw new QedError('proof-malformed', `bundle ${name.index} has entries that are not qed entries`);
      if (isWanted(entry[ENTRY_KIND_AT]!))
        yield* await readEvents(headers, hash, name.index * TILE_WIDTH + at, entry);
    }
  }
}
