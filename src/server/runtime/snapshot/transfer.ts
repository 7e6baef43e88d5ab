// Transfers a state snapshot and sealed segments between members.
import { randomUUID } from 'node:crypto';
import { QedError } from '../../../core/base/errors.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { equalBytes } from '../../../core/crypto/encoding.ts';
import { exportSnapshot } from '../../state/snapshot/export.ts';
import { type SegmentSource } from '../../state/snapshot/install.ts';
import { type ObjectSource, type VersionRange } from '../../storage/sealed/object.ts';
import { filesOf } from '../../storage/segments/sealed-files.ts';
import { type NodeContext, type Service } from '../node.ts';
import { SNAPSHOT_PART_BYTES, PEER_API } from '../peer-api.ts';
import { call, reportingErrors, route } from '../../consensus/peers/peer-call.ts';
import { mergeGaps, type Gaps } from '../../storage/sealed/gaps.ts';

const TRANSFERS_MAX = 8;
/** An abandoned transfer keeps obsolete files on the disk for this long. */
const IDLE_MS = 60_000;
/** The first part waits for new tree images. */
const FIRST_PART_MS = 15 * 60_000;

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

  async function servePart({
    id,
    number,
  }: {
    readonly id: string;
    readonly number: number;
  }): Promise<Uint8Array> {
    if (number === 0 && !transfers.has(id) && transfers.size < TRANSFERS_MAX)
      transfers.set(id, { parts: exportSnapshot(state, SNAPSHOT_PART_BYTES), next: 0 });
    const transfer = transfers.get(id);
    if (!transfer || transfer.next !== number)
      throw new QedError('busy', 'the state snapshot transfer has timed out, or too many are in progress');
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

  function whileServing<Request, Result>(handler: (request: Request) => Result) {
    return (request: Request): Result => {
      if (!isServing || state.isImporting || !health.status().isStateUsable)
        throw new QedError('busy', 'this node cannot serve a state snapshot now');
      return handler(request);
    };
  }

  function serveRange(): VersionRange {
    const { size } = state.balloon;
    return { first: sealed.evictedEnd, end: size - (size % sealed.segmentLength) };
  }

  async function serveSegment({ first }: { readonly first: number }) {
    if (first >= sealed.end || !sealed.isSettled(first)) await sealed.settle(first);
    return filesAt(first).map(({ descriptor }) => descriptor);
  }

  async function serveObject({ first, sha256 }: { readonly first: number; readonly sha256: Uint8Array }) {
    const file = filesAt(first).find(({ descriptor }) => equalBytes(descriptor.sha256, sha256));
    return file && (await state.verifier.readFile(sealed.at(first)!, file)).bytes;
  }

  const routes = [
    route(PEER_API.snapshotRange, whileServing(serveRange)),
    route(PEER_API.snapshotGaps, whileServing(sealed.lost)),
    route(PEER_API.snapshotPart, whileServing(servePart)),
    route(PEER_API.snapshotSegment, whileServing(serveSegment)),
    route(PEER_API.snapshotObject, whileServing(serveObject)),
  ];
  return {
    routes: reportingErrors(routes, health.reportReadError),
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

export function fetchRange(peer: Peer, signal: AbortSignal): Promise<VersionRange> {
  return call(peer, PEER_API.snapshotRange, {}, { signal });
}

/**
 * The merged gaps of the peers that respond. A member has the signing key, so it could sign the
 * same list.
 */
export async function fetchGaps(peers: readonly Peer[], signal: AbortSignal): Promise<Gaps> {
  const asked = peers.map((peer) => call(peer, PEER_API.snapshotGaps, {}, { signal }).catch(() => []));
  return mergeGaps((await Promise.all(asked)).flat());
}

export async function* fetchSnapshot(peer: Peer, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const id = randomUUID();
  for (let number = 0; ; number++) {
    const limits = number === 0 ? { signal, timeoutMs: FIRST_PART_MS } : { signal };
    const part = await call(peer, PEER_API.snapshotPart, { id, number }, limits);
    if (part.length === 0) return;
    yield part;
  }
}

export function peerSegments(peer: Peer, signal: AbortSignal): SegmentSource {
  return async (first) => {
    const descriptors = await call(peer, PEER_API.snapshotSegment, { first }, { signal });
    return descriptors.map((descriptor): ObjectSource => {
      const request = { first, sha256: descriptor.sha256 };
      const limits = { bytesMax: descriptor.length, signal };
      return {
        name: `a file of ${peer.nodeId}`,
        descriptor,
        read: async (offset, length) =>
          (await call(peer, PEER_API.snapshotObject, request, limits)).subarray(offset, offset + length),
      };
    });
  };
}
