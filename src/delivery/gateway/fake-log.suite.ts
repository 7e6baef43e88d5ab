// A fake log for gateway tests: an in-memory list of claims and events, and a network that drops
// requests and responses.
import { ownerOf } from '../../core/protocol/gateway-owner.ts';
import { encodeHex, encodeU64, equalBytes } from '../../core/crypto/encoding.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { QedError } from '../../core/base/errors.ts';
import { type LogClient } from './delivery.ts';
import { NOT_INCLUDED, type Inclusion, type RangePosition } from './log-reader.ts';

interface Entry extends RangePosition {
  readonly batchId: Uint8Array;
  /** In hex. Undefined for a claim. */
  readonly digest: string | undefined;
}

interface FakeRequest extends RangePosition {
  /** Undefined for a claim. */
  readonly digests?: readonly string[];
}

const hexOf = ({ eventDigest }: { eventDigest: Uint8Array }): string => encodeHex(eventDigest);

export interface Faults {
  /** Whether the next request is lost before it reaches the log. It may arrive later. */
  readonly losesRequest: () => boolean;
  readonly losesResponse: () => boolean;
}

export class FakeLog {
  entries: Entry[] = [];
  /** Dropped requests, which a test may deliver later. */
  readonly late: FakeRequest[] = [];
  /** Digests to reject, in hex. */
  readonly rejected = new Set<string>();
  /** Undefined without an archive. */
  archivedSize: number | undefined;
  #time = 0;

  digests(): string[] {
    return this.entries.map(({ digest = 'claim' }) => digest);
  }

  /** Restores the log from its archive. */
  restore(): void {
    this.entries = this.entries.slice(0, this.archivedSize);
    this.late.length = 0;
  }

  add({ range, secret, saltSecret, offset, digests }: FakeRequest): boolean {
    const row = this.#row(range);
    const isNext = row?.next === offset && equalBytes(row.secret, secret);
    if (digests ? !isNext : row) return false;
    const batchId = encodeU64(this.#time++);
    for (const [i, digest] of (digests ?? [undefined]).entries())
      this.entries.push({ range, secret, saltSecret, offset: offset + i, batchId, digest });
    return true;
  }

  #row(range: number): { secret: Uint8Array; next: number } | undefined {
    const [claim, ...events] = this.entries.filter((entry) => entry.range === range);
    return claim && { secret: claim.secret, next: claim.offset + events.length };
  }

  /** Like a receipt, this covers one batch and fails as a whole. */
  #prove(digests: readonly string[], { range, secret, saltSecret, offset }: RangePosition): Inclusion {
    const first = this.entries.findIndex(
      (entry) =>
        entry.digest !== undefined &&
        entry.range === range &&
        entry.offset === offset &&
        equalBytes(entry.secret, secret),
    );
    if (first < 0) return NOT_INCLUDED;
    const { batchId } = this.entries[first]!;
    const run = this.entries
      .slice(first, first + digests.length)
      .filter((entry) => entry.batchId === batchId);
    if (run.some((entry, i) => entry.digest !== digests[i] || !equalBytes(entry.saltSecret, saltSecret)))
      throw new QedError('receipt-mismatch', 'other events');
    return { locations: run.map((_, i) => ({ version: first + i, range, batchId })), alerts: [] };
  }

  port({ losesRequest, losesResponse }: Faults): LogClient {
    // Like a request, each call yields before it reaches the log.
    const reach = (): Promise<FakeLog> => Promise.resolve(this);
    const reader: Pick<LogClient, 'has' | 'recover'> = {
      async has({ version, batchId }) {
        const entry = (await reach()).entries[version];
        return entry !== undefined && equalBytes(entry.batchId, batchId);
      },
      recover: async (events, at) => (await reach()).#prove(events.map(hexOf), at),
    };
    async function submit(request: FakeRequest): Promise<void> {
      const log = await reach();
      if (losesRequest()) {
        log.late.push(request);
        throw new QedError('outcome-unknown', 'request lost');
      }
      if (request.digests?.some((digest) => log.rejected.has(digest)))
        throw new QedError('bad-request', 'invalid event');
      if (!log.add(request)) throw new QedError('offset-mismatch', 'not appended');
      if (losesResponse()) throw new QedError('outcome-unknown', 'response lost');
    }
    return {
      ...reader,
      position: async (range) => {
        const log = await reach();
        const row = log.#row(range);
        return {
          owner: row && ownerOf(nativeHash, row.secret),
          next: row?.next ?? 0,
          archivedSize: log.archivedSize,
        };
      },
      rangeFor: async (owner) => {
        const log = await reach();
        let free = 1;
        while (log.#row(free)) free += 1;
        return (
          log.entries.find(({ secret }) => equalBytes(ownerOf(nativeHash, secret), owner))?.range ?? free
        );
      },
      claim: submit,
      send: async (events, at) => {
        await submit({ ...at, digests: events.map(hexOf) });
        return reader.recover(events, at);
      },
    };
  }
}
