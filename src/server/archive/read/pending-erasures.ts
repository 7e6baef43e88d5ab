// Hides erased payloads until the writer has rewritten their objects.
import { QedError } from '../../../core/base/errors.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { erasureCovers, erasureEvent } from '../../../core/protocol/system-events/erasure.ts';
import { type PayloadItem } from '../../replay/log-source.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../../core/trees/history/entry.ts';
import { bundleEnd } from '../chunks.ts';
import { readBundle, readHeaderItems, type View } from './entries.ts';
import { gapAt } from '../../storage/sealed/gaps.ts';

type Erasure = Parameters<typeof erasureCovers>[0];

const RANGES_MAX = 1_000_000;

export class PendingErasures {
  /** All erasures in [first, end). Kept across manifests and retries, so that each is read once. */
  #scanned = { first: 0, end: 0, erasures: [] as readonly Erasure[] };

  /** The items are within one bundle. */
  async hide(view: View, from: number, items: readonly PayloadItem[]): Promise<readonly PayloadItem[]> {
    const to = from + items.length;
    const erasures = (await this.#scan(view)).filter(({ ranges }) =>
      ranges.some(([first, last]) => first < to && last >= from),
    );
    if (erasures.length === 0) return items;
    const headers = await readHeaderItems(view, from, to);
    return items.map((item, at) => {
      const header = decodeHeader(headers[at]!.header);
      if (!header?.stored || headers[at]!.payload || (item && 'erasedBy' in item)) return item;
      const event = { version: from + at, kind: KIND.client, tenantId: header.tenantId };
      const erasure = erasures.find((one) => erasureCovers(one, event));
      return erasure ? { erasedBy: erasure.version } : item;
    });
  }

  async #scan(view: View): Promise<readonly Erasure[]> {
    const { purged, size } = view;
    const isReusable = this.#scanned.first <= purged && this.#scanned.end <= size;
    let erasures = isReusable ? this.#scanned.erasures.filter(({ version }) => version >= purged) : [];
    for (let at = Math.max(purged, isReusable ? this.#scanned.end : 0); at < size; at = bundleEnd(at)) {
      // The leader still knows the erasures of a gap, and purges them.
      const found = gapAt(view.lost, at) ? [] : await erasuresFrom(view, at);
      if (found.length > 0) erasures = checkBound([...erasures, ...found]);
      this.#scanned = { first: purged, end: Math.min(size, bundleEnd(at)), erasures };
    }
    return erasures;
  }
}

/** Stops at the end of the bundle. Malformed events are left to the replay to report. */
async function erasuresFrom(view: View, from: number): Promise<Erasure[]> {
  const { first, entries, headers, systemPayloads } = await readBundle(view, from);
  return [...systemPayloads].flatMap(([version, payload]) => {
    if (version < from || entries[(version - first) * ENTRY_BYTES + ENTRY_KIND_AT] !== KIND.erasure)
      return [];
    const erasure = erasureEvent.decode(payload);
    const header = decodeHeader(headers[version - first]!);
    return erasure && header
      ? { version, ranges: erasure.ranges, tenantId: Uint8Array.from(header.tenantId) }
      : [];
  });
}

function checkBound(erasures: Erasure[]): Erasure[] {
  if (erasures.reduce((sum, { ranges }) => sum + ranges.length, 0) <= RANGES_MAX) return erasures;
  throw new QedError(
    'busy',
    `cannot read payloads: the archive has over ${RANGES_MAX} erased ranges to purge`,
    {
      hint: 'Retry once the leader has purged those ranges.',
    },
  );
}
