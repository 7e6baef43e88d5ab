// Transfers a state snapshot and sealed segments between members.
//
//   snapshot/range                    u64 start ‖ u64 end of the local sealed segments
//   snapshot/part/<id>/<number>       a part, or nothing after the last. Part 0 starts the transfer
//   snapshot/segment/<first>          the descriptors of a local segment
//   snapshot/object/<first>/<sha256>  one of its objects
import { randomUUID } from 'node:crypto';
import { ByteWriter } from '../../base/bytes.ts';
import { QedError } from '../../base/errors.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { decodeDecimal, encodeHex } from '../../crypto/encoding.ts';
import { exportSnapshot } from '../../state/snapshot/export.ts';
import { snapshotReader } from '../../state/snapshot/format.ts';
import { type SegmentSource } from '../../state/snapshot/install.ts';
import {
  readDescriptor,
  readObject,
  writeDescriptor,
  type ObjectSource,
  type VersionRange,
} from '../../storage/sealed/object.ts';
import { filesOf } from '../../storage/segments/sealed-files.ts';
import { VALUE_BYTES_MAX } from '../../storage/store.ts';
import { type NodeContext, type Service } from '../node.ts';

const PART_BYTES = 4 * 1024 * 1024;
const TRANSFERS_MAX = 8;
/** An abandoned transfer keeps obsolete files on the disk for this long. */
const IDLE_MS = 60_000;
/** The first part waits for new tree images. */
const FIRST_PART_MS = 15 * 60_000;
const TIMEOUT_MS = 60_000;
const RANGE_MS = 2_000;

interface Transfer {
  readonly parts: ReturnType<typeof exportSnapshot>;
  next: number;
  timer?: NodeJS.Timeout;
}

export function snapshotService({ state, health }: Pick<NodeContext, 'state' | 'health'>): Required<Service> {
  const { sealed } = state;
  const transfers = new Map<string, Transfer>();
  let isServing = false;

  async function end(id: string): Promise<void> {
    const transfer = transfers.get(id);
    transfers.delete(id);
    clearTimeout(transfer?.timer);
    await transfer?.parts.return(undefined).catch(health.reportReadError);
  }

  async function servePart(id: string, number: number | undefined): Promise<Uint8Array> {
    if (number === 0 && !transfers.has(id) && transfers.size < TRANSFERS_MAX)
      transfers.set(id, { parts: exportSnapshot(state, PART_BYTES), next: 0 });
    const transfer = transfers.get(id);
    if (!transfer || transfer.next !== number)
      throw new QedError('busy', 'the snapshot transfer has timed out, or too many are in progress');
    transfer.next += 1;
    clearTimeout(transfer.timer);
    let bytes: Uint8Array | undefined;
    try {
      bytes = (await transfer.parts.next()).value?.bytes.slice();
      return bytes ?? new Uint8Array(0);
    } finally {
      if (bytes && transfers.has(id)) transfer.timer = setTimeout(() => void end(id), IDLE_MS);
      else await end(id);
    }
  }

  function filesAt(first: number): readonly ObjectSource[] {
    const segment = sealed.at(first);
    return segment ? filesOf(segment) : [];
  }

  async function serve([what, subject = '', detail = '']: readonly string[]): Promise<
    Uint8Array | undefined
  > {
    if (!isServing || state.isImporting || !health.status().isStateUsable)
      throw new QedError('busy', 'this node cannot serve a state snapshot now');
    const { size } = state.balloon;
    const full = size - (size % sealed.segmentLength);
    if (what === 'range') return new ByteWriter().u64(sealed.evictedEnd).u64(full).finish();
    if (what === 'part') return servePart(subject, decodeDecimal(detail));
    const first = decodeDecimal(subject) ?? Infinity;
    if (what === 'segment') {
      if (first >= sealed.end || !sealed.isSettled(first)) await sealed.seal();
      const descriptors = filesAt(first).map(({ descriptor }) => descriptor);
      return descriptors.reduce(writeDescriptor, new ByteWriter()).finish();
    }
    const file = filesAt(first).find(({ descriptor }) => encodeHex(descriptor.sha256) === detail);
    return what === 'object' && file ? (await readObject(sealed.codec, file)).bytes : undefined;
  }

  return {
    handle(path) {
      if (!path.startsWith('snapshot/')) return undefined;
      return serve(path.split('/').slice(1)).catch((error: unknown) => {
        throw health.reportReadError(error);
      });
    },
    start() {
      isServing = true;
      return {
        async close() {
          isServing = false;
          await Promise.all([...transfers.keys()].map(end));
        },
      };
    },
  };
}

export async function fetchRange(peer: Peer, signal: AbortSignal): Promise<VersionRange> {
  const reader = snapshotReader(await peer.fetch('snapshot/range', { timeoutMs: RANGE_MS, signal }));
  return { first: reader.u64(), end: reader.u64() };
}

export async function* fetchSnapshot(peer: Peer, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const id = randomUUID();
  for (let number = 0; ; number++) {
    const timeoutMs = number === 0 ? FIRST_PART_MS : TIMEOUT_MS;
    const limits = { bytesMax: PART_BYTES + VALUE_BYTES_MAX, timeoutMs, signal };
    const part = await peer.fetch(`snapshot/part/${id}/${number}`, limits);
    if (part.length === 0) return;
    yield part;
  }
}

export function peerSegments(peer: Peer, signal: AbortSignal): SegmentSource {
  return async (first) => {
    const reader = snapshotReader(await peer.fetch(`snapshot/segment/${first}`, { signal }));
    return reader.repeat((): ObjectSource => {
      const descriptor = readDescriptor(reader);
      const path = `snapshot/object/${first}/${encodeHex(descriptor.sha256)}`;
      const limits = { bytesMax: descriptor.length, timeoutMs: TIMEOUT_MS, signal };
      return {
        name: `a file of ${peer.nodeId}`,
        descriptor,
        read: async (offset, length) => (await peer.fetch(path, limits)).subarray(offset, offset + length),
      };
    });
  };
}
