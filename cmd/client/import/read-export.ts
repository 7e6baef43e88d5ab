// Reads the client events of an export. Each row is checked against its own digests, but the
// signature and proofs are not: that needs the key of the exporting log.
import { readPages } from '../../../src/client/export-rows.ts';
import { nativeHash } from '../../../src/crypto/hash-node.ts';
import { KIND } from '../../../src/protocol/entry-kinds.ts';
import { headerOf, openEvent } from '../../../src/protocol/proofs/listed-entry.ts';
import { type InputEvent } from '../bulk-append/stream-input.ts';

/**
 * `missing` is a payload that was withheld or never stored. `labels` skips only the given labels of
 * an event: a log omits all label names if the derived ones are very long.
 */
export type SkipReason = 'system' | 'erased' | 'expired' | 'missing' | 'labels';

export async function* readExport(
  parts: AsyncIterable<Uint8Array>,
  onSkip?: (reason: SkipReason) => void,
): AsyncGenerator<InputEvent, void> {
  for await (const { rows } of readPages(decode(parts))) {
    for (const { entry, payload: status } of rows) {
      if (!entry) continue;
      const { kind, payload, labels = [], tenant } = entry;
      const { given } = headerOf(openEvent(nativeHash, entry));
      if (kind !== KIND.client) onSkip?.('system');
      else if (!payload) onSkip?.(status === 'erased' || status === 'expired' ? status : 'missing');
      else {
        if (labels.length < given.length) onSkip?.('labels');
        yield { payload, labels: labels.slice(0, given.length), tenant: tenant?.name };
      }
    }
  }
}

async function* decode(parts: AsyncIterable<Uint8Array>): AsyncGenerator<string, void> {
  const decoder = new TextDecoder();
  for await (const part of parts) yield decoder.decode(part, { stream: true });
  yield decoder.decode();
}
