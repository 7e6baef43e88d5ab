// Reads the events of a search page, and proves their inclusion on request.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { assert } from '../../../core/base/errors.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { type ListProof } from '../../../core/protocol/proofs/list-proof.ts';
import { type ListedEntry } from '../../../core/protocol/proofs/listed-entry.ts';
import { compactBytesMax } from '../../../core/protocol/proofs/page-events.ts';
import { type JsonDocument } from '../../../core/search/document.ts';
import { SearchedEvent } from '../../../core/search/event.ts';
import { rulesAt } from '../../../core/search/rule-history.ts';
import { headerAt, linkAt } from '../../state/chains/chain.ts';
import { eventAt, PAGE_BYTES, proveEvents, withPayload } from '../../state/event-page.ts';
import { type UnreadableCounts } from '../../storage/column-cache/searcher.ts';
import { historyOf } from './rule-histories.ts';
import { type SearchRun } from './run.ts';

export interface FoundEvent extends ListedEntry {
  readonly payload: Uint8Array;
  readonly eventTime: number;
  /** The text of the payload, if it is a JSON object or array that can be part of a response. */
  readonly json: string | undefined;
}

export interface ReadMatches {
  /** How many of the versions were read. The others do not fit in the response. */
  readonly length: number;
  readonly events: readonly FoundEvent[];
  /** The matches whose payloads have disappeared since they were found. */
  readonly gone: UnreadableCounts;
  readonly proof: ListProof | undefined;
}

/** Many parsers reject deeper documents, so one such event would make its whole page unreadable. */
const JSON_DEPTH_MAX = 60;
/** Python rejects a document with such an integer. */
const HUGE_INTEGER = /[:,[]\s*-?\d{4301}/;
/** An escaped backslash, an escaped surrogate pair or, captured, half of one. */
const SURROGATE_ESCAPES = /\\\\|\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)/gi;
/** Parsing a megabyte can take 100 ms of the thread that appends, so large pages take turns. */
const PARSED_BYTES_PER_TURN = 128 * 1024;
const parsing = new Mutex();

/** Reads at least one of the versions. `provenAt` is the version of the snapshot for a proof. */
export async function readMatches(
  run: SearchRun,
  versions: readonly number[],
  provenAt: number | undefined,
): Promise<ReadMatches> {
  const { state, chain } = run;
  // A proof takes base64 and hashes, and must stay within what the SDKs accept.
  const bytesMax = provenAt === undefined ? PAGE_BYTES : (3 / 4) * PAGE_BYTES;
  const rows = await state.payloads.read(versions, bytesMax);
  const read = versions.slice(0, rows.length);

  function collect() {
    const events: ListedEntry[] = [];
    const gone = { erased: 0, expired: 0, notStored: 0, withheld: 0 };
    let length = 0;
    let bytes = 0;
    for (const version of read) {
      // Columns are a cache. Only the header decides who may see an event.
      assert(
        !chain || linkAt(state, chain, version) !== undefined,
        'a match is outside the scope of its search',
      );
      const event = withPayload(state, eventAt(state, version), rows[length]);
      bytes += compactBytesMax(event);
      if (bytes > bytesMax && length > 0) break;
      length += 1;
      if (event.payload) events.push(event);
      else gone[causeOfAbsence(run, event)] += 1;
    }
    const history = provenAt === undefined ? undefined : proveEvents(state, events, { version: provenAt });
    return { length, events, gone, proof: history && { entries: events, erasures: null, history } };
  }
  const page = await (provenAt === undefined
    ? state.entries.loadHeaders(read, collect)
    : state.entries.load([provenAt, ...read], collect));
  return { ...page, events: await describeAll(run, page.events) };
}

async function describeAll(run: SearchRun, events: readonly ListedEntry[]): Promise<FoundEvent[]> {
  const found: FoundEvent[] = [];
  let bytes = 0;
  for (const event of events) {
    bytes += event.payload!.length;
    if (bytes > PARSED_BYTES_PER_TURN) {
      await parsing.run(() => nextTurn());
      bytes = 0;
    }
    found.push(describe(run, event, event.payload!));
  }
  return found;
}

function causeOfAbsence(
  { state, now }: SearchRun,
  { version, erasedBy }: ListedEntry,
): keyof UnreadableCounts {
  if (erasedBy !== undefined) return 'erased';
  const { expiresAt } = headerAt(state, version);
  return expiresAt > 0 && expiresAt <= now() ? 'expired' : 'withheld';
}

function describe({ question }: SearchRun, event: ListedEntry, payload: Uint8Array): FoundEvent {
  const history = historyOf(question.histories, encodeHex(decodeHeader(event.header!)!.tenantId));
  const rules = rulesAt(history, event.version);
  const current = rulesAt(history, Infinity);
  const searched = new SearchedEvent(event, { rules, current, digestOf: undefined });
  const { source, nodes } = searched.contents();
  const isJson =
    nodes.length > 0 && /^\s*[[{]/.test(source) && isShallow(nodes) && !HUGE_INTEGER.test(source);
  return { ...event, payload, eventTime: searched.time(), json: isJson ? wellFormed(source) : undefined };
}

/** Replaces lone surrogates, which jq rejects. Truncating inside an emoji leaves one. */
function wellFormed(json: string): string {
  return json.replace(SURROGATE_ESCAPES, (escape, lone?: string) => (lone ? '\\ufffd' : escape));
}

function isShallow(nodes: JsonDocument): boolean {
  const ends: number[] = [];
  return nodes.every(({ end }, position) => {
    while (ends.length > 0 && ends.at(-1)! <= position) ends.pop();
    return ends.push(end) <= JSON_DEPTH_MAX;
  });
}
