// Runs the query of a saved proof on the responses in its file. To add a kind, list it in `KINDS`.
import { countPayloads, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import {
  formatSignedSnapshot,
  malformed,
  parseSignedSnapshot,
  readDigests,
  readFields,
  type SignedSnapshot,
  type Snapshot,
} from '../../protocol/proofs/proof.ts';
import { asLogged, type LoggedEvent } from '../logged-event.ts';
import { savedErasure } from '../queries/erasure.ts';
import { savedLabel } from '../queries/label.ts';
import { savedMatches } from '../queries/matches.ts';
import { savedMembership } from '../queries/membership.ts';
import { type QueryContext } from '../queries/query.ts';
import { savedRange } from '../queries/range.ts';
import { savedReceipt } from '../queries/receipt.ts';
import { savedIncremental, savedSnapshot } from '../queries/snapshot.ts';
import { ANCHORS_MAX, readLine } from './format.ts';
import { type FileHistory } from './history.ts';
import { ruleNameOf } from '../../protocol/label-rules/derive.ts';
import { type Expected, type SavedEvents, type SavedQuery, type Statement } from './kind.ts';

const KINDS = {
  snapshot: savedSnapshot,
  incremental: savedIncremental,
  membership: savedMembership,
  receipt: savedReceipt,
  label: savedLabel,
  range: savedRange,
  matches: savedMatches,
  erasure: savedErasure,
};

export type SavedKind = keyof typeof KINDS;
type ContentOf<Run> = Run extends SavedQuery<infer Content> ? Content : never;
type KindContent = ContentOf<ReturnType<(typeof KINDS)[SavedKind]>>;
export type SavedContent = KindContent & { readonly snapshot: Snapshot };

/** Receives the next line at each `yield`, and undefined at the end of the file. */
export type LineReader<Result> = Generator<void, Result, string | undefined>;

export interface ProofHeader {
  readonly kind: SavedKind;
  readonly request: unknown;
  readonly head: SignedSnapshot;
}

/** Parses the first line of a proof, which must have passed `startsProof`. */
export function readHeader(line: string): ProofHeader {
  const { kind, request, head } = readLine(line, ['format', 'kind', 'vkey', 'request', 'head']);
  if (typeof kind !== 'string' || !Object.hasOwn(KINDS, kind)) throw malformed('its kind', 'is unknown');
  return { kind: kind as SavedKind, request, head: parseSignedSnapshot(head) };
}

interface ReplayOptions extends QueryContext {
  readonly expected: Expected;
  readonly history: Pick<FileHistory, 'use' | 'anchor'>;
  readonly onEvents?: ((events: readonly VerifiedEvent[]) => void) | undefined;
}

/** Reads all lines after the header. The caller must then authenticate the history. */
export function* replay(
  { kind, request, head }: ProofHeader,
  { history, onEvents, ...context }: ReplayOptions,
): LineReader<Statement<SavedContent>> {
  const { snapshot } = head;
  const { add, ...summary } = createTally();
  const query: SavedQuery<KindContent> = KINDS[kind](request, { ...context, snapshot, ...summary });
  let step = query.next();
  while (step.done !== true) {
    const { value } = step;
    if ('further' in value) {
      const { consistency } = readLine(yield, ['consistency']);
      history.use(value.further, readDigests(consistency, 'consistency'));
    } else if ('page' in value) {
      add(value.page.events);
      onEvents?.(value.page.events);
    }
    step = query.next('request' in value ? readResponse(yield, head) : undefined);
  }
  for (let count = 0, line = yield; line !== undefined; line = yield) {
    if (++count > ANCHORS_MAX) throw malformed('the file', `has more than ${ANCHORS_MAX} anchors`);
    const { anchor, consistency } = readLine(line, ['anchor', 'consistency']);
    history.anchor(parseSignedSnapshot(anchor), readDigests(consistency, 'consistency'));
  }
  return { ...step.value, content: { ...step.value.content, snapshot } };
}

function readResponse(line: string | undefined, head: SignedSnapshot): object {
  const response = readFields(readLine(line, ['response'])['response'], 'a response');
  if ('signedSnapshot' in response) throw malformed('a response', 'has its own snapshot');
  return { ...response, signedSnapshot: formatSignedSnapshot(head) };
}

const KEPT_BYTES_MAX = 32 * 1024 * 1024;
const RULE_NAMES_MAX = 10_000;
const EVENT_OVERHEAD_BYTES = 512;

function createTally() {
  let events: LoggedEvent[] | undefined = [];
  let eventCount = 0;
  let bytes = 0;
  let payloads = countPayloads();
  const derived = new Set<string>();
  function add(page: readonly VerifiedEvent[]): void {
    eventCount += page.length;
    payloads = countPayloads(page, payloads);
    for (const { payload } of page) bytes += EVENT_OVERHEAD_BYTES + (payload?.length ?? 0);
    for (const { labels = [], decodedHeader } of page)
      for (const label of labels.slice(decodedHeader?.given.length ?? Infinity)) {
        const name = ruleNameOf(label);
        if (name !== undefined && derived.size < RULE_NAMES_MAX) derived.add(name);
      }
    if (bytes > KEPT_BYTES_MAX) events = undefined;
    events?.push(...page.map((event) => asLogged(event, true)));
  }
  return { add, tally: (): SavedEvents => ({ events, eventCount, payloads }), derivedNames: () => derived };
}
