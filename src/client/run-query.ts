// Runs a query of src/verify against the log. The first response pins the snapshot.
import { formatSignedSnapshot, parseSignedSnapshot, readFields } from '../protocol/proofs/proof.ts';
import { type Query, type QueryContext, type QueryRequest } from '../verify/queries/query.ts';
import {
  acceptSnapshot,
  checkPinned,
  deadline,
  get,
  notRolledBack,
  postJson,
  type AcceptedSnapshot,
  type Session,
} from './session.ts';
import { createPrefetcher } from './transport/prefetch.ts';
import { type ApiRequest } from './transport/request-retry.ts';

/** What a query has consumed, which is what a saved proof must supply. */
export type Input = { readonly response: object } | { readonly further: AcceptedSnapshot };

export interface Recorded {
  readonly pinned: AcceptedSnapshot;
  /** Since the previous page. */
  readonly inputs: readonly Input[];
}

interface RunOptions extends Pick<ApiRequest, 'waitMs' | 'signal'> {
  readonly pinned?: AcceptedSnapshot | undefined;
}

export function queryContext({ primitives, now, payloadsAsOf }: Session): QueryContext {
  return { hash: primitives.hash, clock: () => ({ now: now(), asOf: payloadsAsOf?.getTime() }) };
}

export async function* runPages<Result, Page>(
  session: Session,
  query: Query<Result, Page>,
  options: RunOptions = {},
): AsyncGenerator<Page & Recorded, { readonly result: Result } & Recorded> {
  let { pinned } = options;
  const inputs: Input[] = [];
  const prefetcher = createPrefetcher(
    (request: QueryRequest, signal) => call(session, request, { signal }, deadline(session)),
    options.signal,
  );

  async function receive(request: QueryRequest): Promise<object> {
    const { response, accepted } = await send(session, request, { ...options, pinned }, prefetcher.take);
    pinned = accepted;
    inputs.push({ response });
    return { ...response, signedSnapshot: formatSignedSnapshot(pinned.signedSnapshot) };
  }

  try {
    let step = query.next();
    while (step.done !== true) {
      const { value } = step;
      if ('page' in value) yield { ...value.page, pinned: pinned!, inputs: inputs.splice(0) };
      else if ('further' in value)
        inputs.push({ further: await acceptSnapshot(session, value.further, -1, deadline(session)) });
      else if ('ahead' in value) {
        prefetcher.expect(value.ahead);
        // The requests must leave before verification occupies the thread.
        await new Promise<void>((resolve) => session.defer(resolve));
      }
      step = query.next('request' in value ? await receive(value.request) : undefined);
    }
    return { result: step.value, pinned: pinned!, inputs };
  } finally {
    prefetcher.expect([]);
  }
}

/** Runs a query that has no pages. */
export async function runQuery<Result>(session: Session, query: Query<Result>, options?: RunOptions) {
  return (await runPages(session, query, options).next()).value;
}

async function call({ caller }: Session, { path, body }: QueryRequest, options: RunOptions, until: number) {
  const request = { ...(body ? postJson(path, body) : get(path)), ...options };
  const { signedSnapshot, ...response } = readFields(await caller.callJson(request, until), 'the response');
  return { response, signed: parseSignedSnapshot(signedSnapshot) };
}

async function send(
  session: Session,
  request: QueryRequest,
  { pinned, ...options }: RunOptions,
  prefetched: (request: QueryRequest) => Promise<Awaited<ReturnType<typeof call>> | undefined>,
) {
  const until = deadline(session) + (options.waitMs ?? 0);
  if (pinned) {
    const { response, signed } =
      (await prefetched(request)) ?? (await call(session, request, options, until));
    await checkPinned(session, signed, pinned.signedSnapshot);
    return { response, accepted: pinned };
  }
  return notRolledBack(session, async (attempt, since) => {
    const { response, signed } = await call(attempt, request, options, until);
    return { response, accepted: await acceptSnapshot(attempt, signed, since, until) };
  });
}
