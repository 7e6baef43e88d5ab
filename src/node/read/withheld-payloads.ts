// Fetches the payloads that catch-up or a restore could not obtain, until a peer supplies them or
// they are erased or expire. A hold suspends expiry, because peers then keep their copies.
import { repeat, sleep } from '../../base/sleep.ts';
import { SKEW_MS } from '../../protocol/limits.ts';
import { isRequired } from '../../state/retention.ts';
import { type NewPayload } from '../../storage/segments/types.ts';
import { type Node, type NodeContext, type Service } from '../node.ts';
import { createPeerPayloads, type PeerPayloads } from './peer-payloads.ts';
import { verifiedPayloads } from './payload-matches.ts';
import { logThrottled } from '../../base/logger.ts';

const RETRY_MS = 10_000;
const BACKOFF_MS_MAX = 3_600_000;
/** The versions that one request may span. Peers also return the payloads that are not missing. */
const SPAN = 256;
const FIND_BYTES = 16 * 1024 * 1024;

export function withheldPayloadService({ expiryCutoff }: Node, context: NodeContext): Service {
  const { log, health, metrics, logger } = context;
  const fetchPage = createPeerPayloads(log);

  async function retry(signal: AbortSignal): Promise<void> {
    if (!health.status().isStateUsable) return;
    try {
      const missing = await fetchWithheld({ ...context, expiryCutoff }, fetchPage, signal);
      metrics.withheldPayloads.set(missing);
      // A millisecond for each keeps the retries cheap after a large, permanent loss.
      await sleep(Math.min(missing, BACKOFF_MS_MAX), signal);
    } catch (error) {
      if (!signal.aborted)
        logThrottled(logger, 'warn', 'cannot fetch withheld payloads', health.reportReadError(error));
    }
  }

  return { start: () => ({ close: repeat(RETRY_MS, retry) }) };
}

/** Tries each withheld payload once, and returns how many are still missing. */
export async function fetchWithheld(
  { state, now, expiryCutoff }: Pick<NodeContext, 'state' | 'now'> & Pick<Node, 'expiryCutoff'>,
  fetchPage: PeerPayloads,
  signal: AbortSignal,
): Promise<number> {
  const { payloads } = state;
  let missing = 0;
  for (let from = 0; !signal.aborted;) {
    const marked = await payloads.withheld(from, SPAN);
    if (marked.length === 0) break;
    const isExpiryDue = (await requiredAmong(state, marked, now() - SKEW_MS)).length < marked.length;
    // A cleared payload is never fetched again.
    const versions = isExpiryDue ? await requiredAmong(state, marked, await expiryCutoff(signal)) : marked;
    payloads.clearWithheld(marked.filter((version) => !versions.includes(version)));
    from = marked.at(-1)! + 1;
    if (versions.length === 0) continue;
    const { rows, next } = await fetchSpan(state, fetchPage, versions);
    payloads.add(rows);
    missing += versions.filter((version) => version < next).length - rows.length;
    await state.flush();
    from = next;
  }
  return missing;
}

/** Looks on this node and its peers for those of the ascending versions that are still required. */
export async function findPayloads(
  { state, now }: Pick<NodeContext, 'state' | 'now'>,
  fetchPage: PeerPayloads,
  versions: readonly number[],
): Promise<NewPayload[]> {
  const fetchAnywhere: PeerPayloads = async (from, to) => {
    const local = await state.payloads.page(from, to, FIND_BYTES);
    const { rows, next } = await fetchPage(from, local.next);
    return { rows: [...local.rows, ...rows], next };
  };
  const found: NewPayload[] = [];
  for (let rest = versions, bytes = 0; rest.length > 0 && bytes < FIND_BYTES;) {
    const end = rest[0]! + SPAN;
    const required = await requiredAmong(
      state,
      rest.filter((version) => version < end),
      now() - SKEW_MS,
    );
    const { rows, next } =
      required.length > 0 ? await fetchSpan(state, fetchAnywhere, required) : { rows: [], next: end };
    found.push(...rows);
    for (const { payload } of rows) bytes += payload.length;
    rest = rest.filter((version) => version >= next);
  }
  return found;
}

/** Makes one request, and returns the verified payloads of the versions before `next`. */
async function fetchSpan(
  state: NodeContext['state'],
  fetchPage: PeerPayloads,
  versions: readonly number[],
): Promise<{ readonly rows: NewPayload[]; readonly next: number }> {
  const first = versions[0]!;
  const page = await fetchPage(first, versions.findLast((version) => version < first + SPAN)! + 1);
  const covered = versions.filter((version) => version < page.next);
  const rows = await state.entries.loadHeaders(covered, () =>
    covered.flatMap((version) => {
      const copies = page.rows.filter((row) => row.version === version);
      return verifiedPayloads(state, copies).slice(0, 1);
    }),
  );
  return { rows, next: page.next };
}

function requiredAmong(
  state: NodeContext['state'],
  versions: readonly number[],
  time: number,
): Promise<number[]> {
  return state.entries.loadHeaders(versions, () =>
    versions.filter((version) => isRequired(state, version, time)),
  );
}
