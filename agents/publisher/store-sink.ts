// Delivers to a snapshot store with POST /batch. A conflicting snapshot in the store is reported as
// a fork, and delivery continues. A conflict that the store does not show is a failed delivery.
import { trimTrailingSlashes } from '../../src/core/base/address.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { fieldsOf } from '../../src/core/base/json.ts';
import { httpRequest, requireSuccess } from '../../src/core/base/http/http-client.ts';
import { type Transport } from '../../src/core/base/http/transport.ts';
import { contradict } from '../../src/core/protocol/snapshot-conflicts.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives, type Trust } from '../../src/core/protocol/proofs/verify.ts';
import { decodeUtf8, encodeUtf8, decodeJson } from '../../src/core/crypto/encoding.ts';
import { parseLine } from '../../src/server/gossip/snapshots.ts';
import { type Contradiction, type SnapshotLine } from '../runtime/snapshots/snapshot-index.ts';
import { type Sink } from './sink.ts';
import { originOf, requireOrigin } from '../runtime/snapshots/signatures.ts';

export interface StoreSinkOptions {
  readonly transport: Transport;
  /** The store's own API key, never that of the log. */
  readonly apiKey: string | undefined;
  readonly url: string;
  readonly trust: Trust;
  readonly primitives: Primitives;
  /** Called when the store has a conflicting signed snapshot. */
  readonly onContradiction: (found: Contradiction) => void;
}

export function openStoreSink(options: StoreSinkOptions): Sink {
  const { trust, primitives, onContradiction } = options;
  const { transport, apiKey } = options;
  const base = trimTrailingSlashes(options.url);

  /** Returns false if the store shows no conflicting snapshot. */
  async function reportConflicts(entries: readonly SnapshotLine[], signal: AbortSignal): Promise<boolean> {
    let isFound = false;
    for (const { version, line } of entries) {
      const response = await httpRequest(`${base}/snapshot?v=${version}`, { transport, apiKey, signal });
      // A store may not have kept the snapshot.
      if (response.status === 404) continue;
      requireSuccess(base, response);
      const known = parseSignedSnapshot(JSON.parse(decodeUtf8(response.bytes) ?? ''));
      requireOrigin(base, originOf(known), trust.log.name);
      checkSignedSnapshot(known, trust, primitives);
      const other = parseLine(line);
      if (!contradict(known, other)) continue;
      isFound = true;
      onContradiction({ known, other });
    }
    return isFound;
  }

  const send: Sink['send'] = async (entries, previous, signal) => {
    const lines = entries.map(({ line }) => line).join(',');
    const body = encodeUtf8(`{"previous":${JSON.stringify(previous)},"snapshots":[${lines}]}`);
    const response = await httpRequest(`${base}/batch`, { transport, apiKey, body, signal });
    if (response.status === 409 && (await reportConflicts(entries, signal))) return;
    requireSuccess(base, response);
    if (!isAcknowledgement(response.bytes))
      throw new QedError('server-failed', `${base} did not acknowledge the snapshots; is it a store?`);
  };

  return {
    name: base,
    send,
    probe: (last, signal) => send(last, null, signal),
    close: () => Promise.resolve(),
  };
}

/** A proxy's login page or another service can also return 200. */
function isAcknowledgement(body: Uint8Array): boolean {
  const { stored, known } = fieldsOf(decodeJson(body));
  return Number.isInteger(stored) && Number.isInteger(known);
}
