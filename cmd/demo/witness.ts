// Connects the demo's node to its auditor. The auditor starts only after the link is printed, and
// then has to replay the history, so the node waits for it instead of reporting an outage.
import { sleep } from '../../src/core/base/sleep.ts';
import { fetchTransport } from '../../src/client/transport/transport.ts';
import { parseCheckpoint } from '../../src/core/crypto/checkpoint.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { parseNote } from '../../src/core/crypto/note.ts';
import { type Cosigner } from '../../src/core/crypto/signer.ts';
import { type Post } from '../../src/server/runtime/publish/witness-client.ts';

const RETRY_MS = 100;
const STATUS_NOT_REPLAYED = 503;

/** `auditorUrl` returns undefined until the auditor listens. `closed` ends pending requests. */
export function postToAuditor(
  cosigner: Cosigner,
  auditorUrl: () => string | undefined,
  closed: AbortSignal,
  transport = fetchTransport(),
): Post {
  return async (_url, body, timeout) => {
    const request = Buffer.from(body).toString();
    const checkpoint = parseCheckpoint(parseNote(request.slice(request.indexOf('\n\n') + 2)).text);
    // The node's rollback check blocks appends. A new, empty log has nothing to audit.
    if (checkpoint.size === 0)
      return { status: 200, bytes: encodeUtf8(cosigner.cosign(checkpoint, Math.floor(Date.now() / 1000))) };
    const signal = AbortSignal.any([timeout, closed]);
    for (;;) {
      signal.throwIfAborted();
      const url = auditorUrl();
      const response = url === undefined ? undefined : await transport('POST', url, {}, body, signal);
      if (response && response.status !== STATUS_NOT_REPLAYED) return response;
      await sleep(RETRY_MS, signal);
    }
  };
}
