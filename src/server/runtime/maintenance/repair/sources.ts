// Where a node finds copies of a segment, and what it must retain of them.
//
// Every copy is verified before use, so a source needs no trust and no consistency: an object that
// the manifest has dropped is as good as any. The order only reflects the cost of asking.
import { openArchive } from '../../../archive/open-archive.ts';
import { objectCopies, type Candidate, type Copy } from '../../../archive/repair/copies.ts';
import { listObjects } from '../../../archive/repair/discover.ts';
import { Salvage, type SalvageOptions } from '../../../archive/repair/salvage.ts';
import { unindexedCopies } from '../../../archive/repair/unindexed.ts';
import { type ObjectStore } from '../../../archive/store/object-store.ts';
import { fieldOf } from '../../../../core/base/json.ts';
import { type Peer } from '../../../consensus/peers/peer.ts';
import { type Verifier } from '../../../../core/crypto/vkey.ts';
import { type HeaderItem } from '../../../replay/log-source.ts';
import { versionsFrom } from '../../../state/payloads.ts';
import { retentionOf } from '../../../state/retention.ts';
import { unlessDamaged } from '../../../storage/sealed/damage.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';
import { filesOf } from '../../../storage/segments/sealed-files.ts';
import { type SealedSegment, type StoredPayload } from '../../../storage/segments/types.ts';
import { PAGE_BYTES_MAX } from '../../catch-up/catch-up-protocol.ts';
import { type Node, type NodeContext } from '../../node.ts';
import { call, type PeerCall } from '../../../consensus/peers/peer-call.ts';
import { PEER_API } from '../../peer-api.ts';

export interface RepairContext
  extends
    Pick<NodeContext, 'identity' | 'state' | 'engine' | 'now' | 'recentEdits'>,
    Pick<Node, 'expiryCutoff'>,
    Pick<SalvageOptions, 'signal' | 'onLoss'> {
  readonly store: ObjectStore | undefined;
  /** The listings of the archive and a backup. Without them, each repair lists the archive. */
  readonly listed?: readonly Candidate[];
}

const PEER_TIMEOUT_MS = 10_000;

export function within<Item extends { readonly first: number }>(
  items: readonly Item[],
  { first, end }: VersionRange,
): Item[] {
  return items.filter((item) => item.first >= first && item.first < end);
}

export function salvageOf(context: RepairContext, copies: readonly Copy[]): Salvage {
  const { state, now, expiryCutoff, signal } = context;
  let requested: Promise<number> | undefined;
  async function requestCutoff(): Promise<number> {
    const cutoff = await expiryCutoff(signal);
    state.maintenance.saveCutoff(cutoff);
    return cutoff;
  }
  const retention: SalvageOptions['retention'] = async (event) => {
    // Only a payload that may have expired is worth a round of consensus.
    if (retentionOf(event, state.view, now()) === 'required') return 'required';
    const cutoff = await (requested ??= requestCutoff());
    return retentionOf(event, state.view, cutoff);
  };
  return new Salvage({ ...context, retention }, copies);
}

/**
 * The copies of a segment, in order: this node, the archive and any backup, the peers, and last the
 * files that lack a footer.
 */
export async function copiesOf(context: RepairContext, segment: VersionRange): Promise<Copy[]> {
  const { state, engine, store, identity, listed, signal } = context;
  const sealed = state.sealed.at(segment.first);
  const index = sealed && (await unlessDamaged(() => state.sealed.entriesIndex(sealed.first)));
  const kept = index && { first: sealed.first, end: sealed.end, index };
  return [
    ...fileCopies(sealed),
    ...(sealed?.isLocal === false ? [] : [storedPayloads(context)]),
    ...(listed
      ? objectCopies(within(listed, segment), kept)
      : (await openArchiveCopies(store, identity.signer.verifier))(segment)),
    ...engine.peers().map((peer) => peerCopy(peer, signal)),
    ...unindexedCopies(state, [...fileCandidates(sealed), ...within(listed ?? [], segment)]),
  ];
}

export function fileCopies(segment: SealedSegment | undefined): Copy[] {
  return objectCopies(fileCandidates(segment));
}

function fileCandidates(segment: SealedSegment | undefined): Candidate[] {
  return (segment ? filesOf(segment) : []).map(({ name, descriptor, read }) => ({
    ...descriptor,
    name,
    read: () => read(0, descriptor.length),
  }));
}

/**
 * The archive's copies of any segment: the objects of the manifest, then unreferenced objects and
 * old versions. Either the manifest or the listing suffices to find them. Never rejects.
 */
export async function openArchiveCopies(
  store: ObjectStore | undefined,
  key: Verifier,
): Promise<(segment: VersionRange) => Copy[]> {
  if (!store) return () => [];
  const outages: Copy[] = [];
  function orOutage<Item>(finding: Promise<Item[]>): Promise<Item[]> {
    return finding.catch(() => {
      // An outage matters only if no other copy has the data.
      outages.push({ bundle: () => finding.then(() => undefined), payloads: () => finding.then(() => []) });
      return [];
    });
  }
  const [referenced, listed] = await Promise.all([
    orOutage(referencedObjects(store, key)),
    orOutage(listObjects(store)),
  ]);
  const names = new Set(referenced.map(({ name }) => name));
  const others = listed.filter(({ name, version }) => version !== undefined || !names.has(name));
  const candidates = [...referenced, ...others];
  return (segment) => [...objectCopies(within(candidates, segment)), ...outages];
}

async function referencedObjects(store: ObjectStore, key: Verifier): Promise<Candidate[]> {
  const { segments, tail } = await openArchive(store, key);
  return [...segments, ...tail]
    .flatMap(({ objects }) => objects)
    .map((object) => ({ ...object, read: async () => (await store.get(object.name))?.bytes }));
}

/** Halves the range to get past the corrupt blocks of unsealed files. */
function storedPayloads({ state }: RepairContext): Copy {
  async function payloads({ first, end }: VersionRange): Promise<StoredPayload[]> {
    const segment = state.sealed.at(first);
    if (segment && state.sealed.isSettled(segment.first)) return [];
    const rows = await unlessDamaged(() => state.payloads.read(versionsFrom(first, end - first)));
    if (rows || end - first === 1) return rows?.filter((row) => row !== undefined) ?? [];
    const middle = Math.floor((first + end) / 2);
    return [...(await payloads({ first, end: middle })), ...(await payloads({ first: middle, end }))];
  }
  return { bundle: () => Promise.resolve(undefined), payloads };
}

export function peerCopy(peer: Peer, signal: AbortSignal): Copy {
  const limits = { bytesMax: PAGE_BYTES_MAX, timeoutMs: PEER_TIMEOUT_MS, signal, isFrequent: true };
  /** Undefined if the peer's copy is damaged too, or is the damaged archive. */
  const request = <Sent, Received>(
    api: PeerCall<{ from: number; to: number }, Sent, Received>,
    from: number,
    to: number,
  ) =>
    call(peer, api, { from, to }, limits).catch((error: unknown) => {
      const code = fieldOf(error, 'code');
      if (code === 'block-damaged' || code === 'store-failed') return undefined;
      throw error;
    });
  return {
    async bundle({ first, end }) {
      const items: HeaderItem[] = [];
      while (first + items.length < end) {
        const page = (await request(PEER_API.headers, first + items.length, end)) ?? [];
        if (page.length === 0) return undefined;
        items.push(...page.slice(0, end - first - items.length));
      }
      return {
        first,
        entries: (await request(PEER_API.entries, first, end)) ?? new Uint8Array(0),
        headers: items.map(({ header }) => header),
        systemPayloads: new Map(items.flatMap(({ payload }, i) => (payload ? [[first + i, payload]] : []))),
      };
    },
    async payloads({ first, end }) {
      const rows: StoredPayload[] = [];
      for (let from = first; from < end;) {
        const page = await request(PEER_API.payloads, from, end);
        if (!page || page.next <= from) break;
        rows.push(...page.rows.slice(0, end - from));
        from = page.next;
      }
      return rows;
    },
  };
}
