// Runs a query of src/core/verify against the log. The first response pins the snapshot.
import { formatSignedSnapshot, parseSignedSnapshot, readFields } from '../../protocol/proofs/proof.ts';
import { type Query, type QueryContext, type QueryRequest } from '../queries/query.ts';
import { acceptSnapshot, checkPinned, notRolledBack } from './accept-snapshot.ts';
import { deadline, type AcceptedSnapshot, type RecordedSession } from './session.ts';
import { get, postJson } from './caller.ts';
import { createPrefetcher } from './prefetch.ts';
import { type SavedKind } from '../saved/replay.ts';

/** What a query has consumed, which is what a saved proof must supply. */
export type Input = { readonly response: object } | { readonly further: AcceptedSnapshot };

export interface Recorded {
  readonly pinned: AcceptedSnapshot;
  /** The inputs since the previous page. */
  readonly inputs: readonly Input[];
}

interface RunOptions {
  readonly signal?: AbortSignal | undefined;
  readonly pinned?: AcceptedSnapshot | undefined;
}

export function queryContext({ primitives, now, payloadsAsOf, record }: RecordedSession): QueryContext {
  return { hash: primitives.hash, record, clock: () => ({ now: now(), asOf: payloadsAsOf?.getTime() }) };
}

export async function* runPages<Result, Page>(
  session: RecordedSession,
  query: Query<Result, Page>,
  { pinned, signal }: RunOptions = {},
): AsyncGenerator<Page & Recorded, { readonly result: Result } & Recorded> {
  const inputs: Input[] = [];
  const prefetcher = createPrefetcher(
    (request: QueryRequest, cancel) => call(session, request, cancel, deadline(session)),
    signal,
  );

  async function receive(request: QueryRequest): Promise<object> {
    const until = deadline(session);
    if (pinned) {
      const { response, signed } =
        (await prefetcher.take(request)) ?? (await call(session, request, signal, until));
      await checkPinned(session, signed, pinned.signedSnapshot);
      return keep(response);
    }
    return notRolledBack(session, async (attempt, since) => {
      const { response, signed } = await call(attempt, request, signal, until);
      pinned = await acceptSnapshot(attempt, signed, since, until);
      return keep(response);
    });
  }

  function keep(response: object): object {
    inputs.push({ response });
    return { ...response, signedSnapshot: formatSignedSnapshot(pinned!.signedSnapshot) };
  }

  try {
    let step = query.next();
    while (step.done !== true) {
      const { value } = step;
      let answer: object | undefined;
      if ('request' in value) answer = await receive(value.request);
      else if ('holds' in value) answer = await session.holds?.viewsOf(value.holds, pinned!, signal);
      else if ('policies' in value) await session.holds?.crossCheck(value.policies, pinned!, signal);
      else if ('page' in value) yield { ...value.page, pinned: pinned!, inputs: inputs.splice(0) };
      else if ('further' in value)
        inputs.push({ further: await acceptSnapshot(session, value.further, -1, deadline(session)) });
      else if ('ahead' in value) {
        prefetcher.expect(value.ahead);
        // The requests must leave before verification occupies the thread.
        await new Promise<void>((resolve) => session.defer(resolve));
      }
      step = query.next(answer);
    }
    return { result: step.value, pinned: pinned!, inputs };
  } finally {
    prefetcher.expect([]);
  }
}

/** Runs a query that has no pages. */
export async function runQuery<Result>(session: RecordedSession, query: Query<Result>, options?: RunOptions) {
  return (await runPages(session, query, options).next()).value;
}

async function call(
  { caller }: RecordedSession,
  { path, body }: QueryRequest,
  signal: AbortSignal | undefined,
  until: number,
) {
  const request = { ...(body ? postJson(path, body) : get(path)), signal };
  const { signedSnapshot, ...response } = readFields(await caller.callJson(request, until), 'the response');
  return { response, signed: parseSignedSnapshot(signedSnapshot) };
}

/** A part of a saved proof. The file's header is taken from the first part. */
export interface SavedPart extends Recorded {
  readonly kind: SavedKind;
  readonly request: object;
}
