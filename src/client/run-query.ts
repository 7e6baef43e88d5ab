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
  let step = query.next();
  while (step.done !== true) {
    const { value } = step;
    let reply: object | undefined;
    if ('page' in value) yield { ...value.page, pinned: pinned!, inputs: inputs.splice(0) };
    else if ('further' in value)
      inputs.push({ further: await acceptSnapshot(session, value.further, -1, deadline(session)) });
    else {
      const { response, accepted } = await send(session, value.request, { ...options, pinned });
      pinned = accepted;
      inputs.push({ response });
      reply = { ...response, signedSnapshot: formatSignedSnapshot(pinned.signedSnapshot) };
    }
    step = query.next(reply);
  }
  return { result: step.value, pinned: pinned!, inputs };
}

/** Runs a query that has no pages. */
export async function runQuery<Result>(session: Session, query: Query<Result>, options?: RunOptions) {
  return (await runPages(session, query, options).next()).value;
}

async function send(session: Session, { path, body }: QueryRequest, { pinned, ...options }: RunOptions) {
  const request = { ...(body ? postJson(path, body) : get(path)), ...options };
  const until = deadline(session) + (options.waitMs ?? 0);
  async function call({ caller }: Session) {
    const { signedSnapshot, ...response } = readFields(await caller.callJson(request, until), 'the response');
    return { response, signed: parseSignedSnapshot(signedSnapshot) };
  }
  if (pinned) {
    const { response, signed } = await call(session);
    await checkPinned(session, signed, pinned.signedSnapshot);
    return { response, accepted: pinned };
  }
  return notRolledBack(session, async (attempt, since) => {
    const { response, signed } = await call(attempt);
    return { response, accepted: await acceptSnapshot(attempt, signed, since, until) };
  });
}
