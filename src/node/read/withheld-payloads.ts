// Fetches the payloads that catch-up or a restore could not obtain, until a peer supplies them or
// they are erased or expire. A hold suspends expiry, because peers then keep their copies.
import { repeat, sleep } from '../../base/sleep.ts';
import { decodeHeader } from '../../protocol/header.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { heldSince, outlivesExpiry } from '../../protocol/system-events/retention.ts';
import { type Node, type NodeContext, type Reader, type Service } from '../node.ts';
import { createPeerPayloads, type PeerPayloads } from './peer-payloads.ts';
import { payloadMatches } from './payload-matches.ts';

const RETRY_MS = 10_000;
const BACKOFF_MS_MAX = 3_600_000;
/** The versions that one request may span. Peers also return the payloads that are not missing. */
const SPAN = 256;

export function withheldPayloadService({ expiryCutoff }: Node, context: NodeContext): Service {
  const { log, health, metrics, onEvent } = context;
  const fetchPage = createPeerPayloads(log, () => performance.now());

  async function retry(signal: AbortSignal): Promise<void> {
    if (!health.status().isStateUsable) return;
    try {
      const missing = await fetchWithheld({ ...context, expiryCutoff }, fetchPage, signal);
      metrics.withheldPayloads.set(missing);
      // A millisecond for each keeps the retries cheap after a large, permanent loss.
      await sleep(Math.min(missing, BACKOFF_MS_MAX), signal);
    } catch (error) {
      if (!signal.aborted) onEvent({ kind: 'catch-up-failed', error: health.reportReadError(error) });
    }
  }

  return { start: () => ({ close: repeat(RETRY_MS, retry) }) };
}

/** Tries each withheld payload once, and returns how many are still missing. */
export async function fetchWithheld(
  {
    state,
    hash,
    now,
    expiryCutoff,
  }: Pick<NodeContext, 'state' | 'hash' | 'now'> & Pick<Node, 'expiryCutoff'>,
  fetchPage: PeerPayloads,
  signal: AbortSignal,
): Promise<number> {
  const { payloads, entries } = state;
  let missing = 0;
  for (let from = 0; !signal.aborted;) {
    const marked = await payloads.withheld(from, SPAN);
    if (marked.length === 0) break;
    const owedAt = (time: number) => marked.filter((version) => isOwed(state, version, time));
    const isExpiryDue = owedAt(now() - SKEW_MS).length < marked.length;
    // A cleared payload is never fetched again.
    const versions = isExpiryDue ? owedAt(await expiryCutoff(signal)) : marked;
    payloads.clearWithheld(marked.filter((version) => !versions.includes(version)));
    from = marked.at(-1)! + 1;
    if (versions.length === 0) continue;
    const first = versions[0]!;
    const { rows, next } = await fetchPage(
      first,
      versions.findLast((version) => version < first + SPAN)! + 1,
    );
    for (const version of versions.filter((one) => one < next)) {
      const { expiresAt } = decodeHeader(entries.header(version))!;
      const row = rows.find((one) => one.version === version && payloadMatches({ hash, state }, one));
      if (row) payloads.add([{ ...row, time: entries.time(version), expiresAt }]);
      else missing += 1;
    }
    await state.flush();
    from = next;
  }
  return missing;
}

/** False once a missing payload has expired. Call after an import, when all holds are known. */
export function isOwed(
  { entries, view }: { readonly entries: Pick<Reader, 'header'>; readonly view: Reader['view'] },
  version: number,
  time: number,
): boolean {
  const { expiresAt, tenantId } = decodeHeader(entries.header(version))!;
  if (expiresAt === 0 || expiresAt > time) return true;
  return outlivesExpiry(expiresAt, heldSince(view, tenantId), time);
}
