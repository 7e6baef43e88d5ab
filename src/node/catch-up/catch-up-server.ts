// Serves catch-up requests (catch-up.ts). The wire format is in catch-up-protocol.ts.
import { formatSignedSnapshot, type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { concatAll, decodeDecimal, encodeUtf8 } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { consistencyProof } from '../../trees/history/reader.ts';
import { type StateReader } from '../../state/state-machine.ts';
import {
  encodeHeaderPage,
  encodeHead,
  encodePayloadPage,
  encodeRows,
  PAGE_BYTES,
  LENGTH_BYTES,
  ROWS_BYTES,
} from './catch-up-protocol.ts';
import { type HeaderItem } from '../../replay/log-source.ts';
import { versionsFrom } from '../../state/payloads.ts';

/** At least IMPORT_ENTRIES, which a catch-up requests at once. */
const ENTRIES_MAX = 65_536;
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

export function createCatchUpServer(
  options: CatchUpServerOptions,
): (path: string) => Promise<Uint8Array | undefined> {
  const { state } = options;
  const { balloon } = state;
  return async (path) => {
    const [what, ...rest] = path.split('/');
    const [from = -1, to = -1, ...more] = rest.map((text) => decodeDecimal(text) ?? -1);
    if (more.length > 0 || from < 0) return undefined;
    // A node that has diverged or is catching up has no valid state to serve.
    if (state.divergence) throw state.divergence;
    if (state.isImporting) throw new QedError('busy', 'this node is catching up itself');
    if (what === 'head' && rest.length === 1) return serveHead(options, from);
    if (what === 'state' && rest.length === 1) return state.stateDigest(from);
    if (to < from || rest.length !== 2) return undefined;
    if (what === 'requests') return serveRows(state, from, to);
    if (to > balloon.size) return undefined;
    if (what === 'entries' && to - from <= ENTRIES_MAX) return serveEntries(state, from, to);
    if (what === 'headers') return serveHeaders(state, from, to);
    if (what === 'events') return encodePayloadPage(await state.payloads.page(from, to, PAGE_BYTES));
    if (what !== 'proof' || from === 0) return undefined;
    return state.entries.load([from - 1, to - 1], () => concatAll(consistencyProof(balloon.view, from, to)));
  };
}

async function serveHead({ state, sign, reach }: CatchUpServerOptions, index: number): Promise<Uint8Array> {
  await reach(index);
  // Everything from here on is synchronous, so that the tables and the snapshot belong to the same
  // state.
  const { position, idempotency, records } = state;
  const { snapshot } = state.balloon;
  const json = snapshot ? JSON.stringify(formatSignedSnapshot(sign(snapshot.version))) : '';
  const { count, rows } = records.table();
  return encodeHead({
    clusterVersion: state.clusterVersion,
    archiveFloor: state.archiveFloor,
    position,
    count,
    rowsFrom: idempotency.table.first,
    rowsTo: idempotency.table.next,
    lastIndex: state.balloon.appliedIndex,
    json: encodeUtf8(json),
    records: rows,
  });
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
): Promise<Uint8Array> {
  const items: HeaderItem[] = [];
  const versions = versionsFrom(from, Math.min(LOAD_VERSIONS, to - from));
  await entries.loadHeaders(versions, () => {
    let bytes = 0;
    for (const version of versions) {
      const [header, payload] = [entries.header(version), systemPayload(version)];
      items.push({ header, payload });
      bytes += header.length + (payload?.length ?? 0);
      if (bytes >= PAGE_BYTES) break;
    }
  });
  return encodeHeaderPage(items);
}

function serveRows(
  { idempotency }: CatchUpServerOptions['state'],
  from: number,
  to: number,
): Uint8Array | undefined {
  const rows: Uint8Array[] = [];
  for (let row = from, bytes = 0; row < to && row < from + ROWS_MAX && bytes < ROWS_BYTES; row++) {
    const value = idempotency.row(row);
    if (!value) return undefined;
    rows.push(value);
    bytes += LENGTH_BYTES + value.length;
  }
  return encodeRows(rows);
}
