// Reads the client events of an export. They are checked against the file's own snapshots, but
// their signatures are not: that needs the key of the exporting log.
import { QedError } from '../../core/base/errors.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { headerOf } from '../../core/protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../core/protocol/proofs/payloads.ts';
import { PROOF_FORMAT, splitLines } from '../../core/verify/saved/format.ts';
import { readHeader, replay, type LineReader } from '../../core/verify/saved/replay.ts';
import { type InputEvent } from './stream-input.ts';
import { ProofRecord } from '../../core/verify/proof-record.ts';

/**
 * `missing` is a payload that was withheld or never stored. `labels` skips only the given labels of
 * an event: a log omits all label names if the derived ones are very long.
 */
export type SkipReason = 'system' | 'erased' | 'expired' | 'missing' | 'labels';

export async function* readExport(
  parts: AsyncIterable<Uint8Array>,
  onSkip?: (reason: SkipReason) => void,
): AsyncGenerator<InputEvent, void> {
  const events: VerifiedEvent[] = [];
  const reader = readLines((page) => events.push(...page));
  reader.next();
  for await (const line of splitLines(parts)) {
    reader.next(line);
    for (const event of events.splice(0)) {
      const { kind, payload, labels = [], tenant, status } = event;
      const { given } = headerOf(event);
      if (kind !== KIND.client) onSkip?.('system');
      else if (!payload) onSkip?.(status === 'erased' || status === 'expired' ? status : 'missing');
      else {
        if (labels.length < given.length) onSkip?.('labels');
        yield { payload, labels: labels.slice(0, given.length), tenant: tenant?.name };
      }
    }
  }
  reader.next();
}

function* readLines(onEvents: (events: readonly VerifiedEvent[]) => void): LineReader<void> {
  const header = readHeader((yield) ?? '');
  if (!['range', 'label', 'matches'].includes(header.kind))
    throw new QedError('media-unsupported', `a saved proof of kind ${header.kind} has no events`);
  const history = { use: () => undefined, anchor: () => undefined };
  yield* replay(header, {
    expected: {},
    history,
    hash: nativeHash,
    clock: () => ({ now: Date.now() }),
    record: new ProofRecord(),
    onEvents,
  });
}

/** Also true for CSV, and for a record whose separators, spacing or field order were changed. */
export function resemblesExport(record: string): boolean {
  const marks = [
    [`"${PROOF_FORMAT}"`],
    ['hyperDigest', 'indexDigest', 'headerDigest'],
    ['"history"', '"erasures"'],
    ['"history"', '"matches"', '"header"'],
    ['erasedBy', 'payloadBase64', 'eventDigest'],
  ];
  return marks.some((words) => words.every((word) => record.includes(word)));
}
