// Serves catch-up requests (catch-up.ts). The wire format is in catch-up-protocol.ts.
import { formatSignedSnapshot, type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { concatAll, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { QedError } from '../../../core/base/errors.ts';
import { consistencyProof } from '../../../core/trees/history/reader.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { ENTRIES_MAX, type HeadResponse, PAGE_BYTES, LENGTH_BYTES, ROWS_BYTES } from './catch-up-protocol.ts';
import { type HeaderItem } from '../../replay/log-source.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { route, type PeerRoute } from '../../consensus/peers/peer-call.ts';
import { PEER_API } from '../peer-api.ts';

/** Bounds the time for which one step blocks the event loop. */
const LOAD_VERSIONS = 8_192;
/** Rows are read individually, so their count per response is limited too. */
const ROWS_MAX = 2_000;

export interface CatchUpServerOptions {
  readonly state: StateReader;
  /** The signed snapshot of the batch that ends with the version. */
  readonly sign: (version: number) => SignedSnapshot;
  /** Resolves when all records up to the index are applied. */
  readonly reach: (index: number) => Promise<void>;
}

export function catchUpRoutes(options: CatchUpServerOptions): PeerRoute[] {
  const { state } = options;
  const { balloon, entries } = state;
  const isLogged = (from: number, to: number): boolean => from <= to && to <= balloon.size;
  const routes = [
    route(PEER_API.head, ({ index }) => serveHead(options, index)),
    route(PEER_API.expiryPaused, () => state.isExpiryPaused),
    route(PEER_API.stateDigest, ({ number }) => state.stateDigest(number)),
    route(PEER_API.requests, ({ from, to }) => (from <= to ? serveRows(state, from, to) : undefined)),
    route(PEER_API.entries, ({ from, to }) =>
      isLogged(from, to) && to - from <= ENTRIES_MAX ? serveEntries(state, from, to) : undefined,
    ),
    route(PEER_API.headers, ({ from, to }) =>
      isLogged(from, to) ? serveHeaders(state, from, to) : undefined,
    ),
    route(PEER_API.payloads, ({ from, to }) =>
      isLogged(from, to) ? state.payloads.page(from, to, PAGE_BYTES) : undefined,
    ),
    route(PEER_API.proof, ({ start, end }) =>
      start > 0 && isLogged(start, end)
        ? entries.load([start - 1, end - 1], () => consistencyProof(balloon.view, start, end))
        : undefined,
    ),
  ];
  return routes.map(({ name, serve }) => ({
    name,
    async serve(segments) {
      // A node that has diverged or is catching up has no valid state to serve.
      if (state.divergence) throw state.divergence;
      if (state.isImporting) throw new QedError('busy', 'this node is catching up itself');
      return serve(segments);
    },
  }));
}

async function serveHead({ state, sign, reach }: CatchUpServerOptions, index: number): Promise<HeadResponse> {
  await reach(index);
  // Everything from here on is synchronous, so that the tables and the snapshot belong to the same
  // state.
  const { position, idempotency, records } = state;
  const { snapshot } = state.balloon;
  const json = snapshot ? JSON.stringify(formatSignedSnapshot(sign(snapshot.version))) : '';
  const { count, rows } = records.table();
  return {
    clusterVersion: state.clusterVersion,
    archiveFloor: state.archiveFloor,
    position,
    count,
    rowsFrom: idempotency.table.first,
    rowsTo: idempotency.table.next,
    lastIndex: state.balloon.appliedIndex,
    json: encodeUtf8(json),
    records: rows,
  };
}

async function serveEntries({ entries }: StateReader, from: number, to: number): Promise<Uint8Array> {
  const runs: Uint8Array[] = [];
  for (let first = from; first < to; first += LOAD_VERSIONS) {
    const versions = versionsFrom(first, Math.min(LOAD_VERSIONS, to - first));
    runs.push(await entries.loadHeaders(versions, () => entries.entries(first, first + versions.length)));
  }
  return concatAll(runs);
}

async function serveHeaders(
  { entries, systemPayload }: StateReader,
  from: number,
  to: number,
): Promise<HeaderItem[]> {
  const items: HeaderItem[] = [];
  const versions = versionsFrom(from, Math.min(LOAD_VERSIONS, to - from));
  await entries.loadHeaders(versions, () => {
    let bytes = 0;
    for (const version of versions) {
      const header = entries.header(version);
      const payload = systemPayload(version);
      items.push({ header, payload });
      bytes += header.length + (payload?.length ?? 0);
      if (bytes >= PAGE_BYTES) break;
    }
  });
  return items;
}

function serveRows(
  { idempotency }: CatchUpServerOptions['state'],
  from: number,
  to: number,
): Uint8Array[] | undefined {
  const rows: Uint8Array[] = [];
  for (let row = from, bytes = 0; row < to && row < from + ROWS_MAX && bytes < ROWS_BYTES; row++) {
    const value = idempotency.row(row);
    if (!value) return undefined;
    rows.push(value);
    bytes += LENGTH_BYTES + value.length;
  }
  return rows;
}
