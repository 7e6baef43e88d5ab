// qed client tail: shows the latest events and, with -f, follows new ones.
import { type InferredOptionTypes } from 'yargs';
import { UNCHECKED, type Check, type ClientVerdict } from '../../src/verify/checks.ts';
import { type Client } from '../../src/client/client.ts';
import { type LoggedEvent } from '../../src/verify/logged-event.ts';
import { isRulesUnchecked, type Clauses } from '../../src/verify/queries/label-run.ts';
import { QedError } from '../../src/base/errors.ts';
import { type RangeBound } from '../../src/client/list.ts';
import { openCursor, type Cursor } from './feed/cursor.ts';
import { runFeed, type Deliver } from './feed/feed.ts';
import { createPoster } from './feed/post.ts';
import { type Command } from '../cli/command.ts';
import { readSeconds, readText, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, connectionOptions, payloadOptions, tenantOptions, type Connection } from './connect.ts';
import { labelOption, readLabels } from './label-flags.ts';
import { eventJson, eventLine } from './print-events.ts';
import { formatVerdict, exitWith } from './print.ts';
import { MOMENT, readMoment } from './range-flags.ts';

const LAST_DEFAULT = 10;
const LAST_MAX = 10_000;

const options = {
  follow: { alias: 'f', type: 'boolean', default: false, describe: 'Print new events as they are logged' },
  last: {
    alias: 'n',
    type: 'number',
    describe: 'Number of recent events to show',
    defaultDescription: `${LAST_DEFAULT}; all with --cursor or --post`,
  },
  since: { type: 'string', conflicts: 'last', describe: `The first event: ${MOMENT}` },
  cursor: { type: 'string', describe: 'File that records delivery; if it exists, resume from it' },
  post: { type: 'string', describe: 'Send the events to this URL in NDJSON batches' },
  header: {
    type: 'string',
    array: true,
    nargs: 1,
    implies: 'post',
    describe: 'Header for --post: "Name: value", or @FILE with one per line',
  },
  ...labelOption,
  ...tenantOptions,
  ...payloadOptions,
  ...connectionOptions,
  json: { type: 'boolean', default: false, describe: 'Print one JSON object per line' },
} as const;

export const tail: Command<typeof options> = {
  command: 'tail',
  describe: 'Show the latest events and follow new ones',
  options,
  examples: [
    ['$0 client tail -f', 'watch the log; Ctrl-C ends it'],
    ['$0 client tail -f -n 0 --json | jq .event', 'hand new events to another program'],
    ['$0 client tail -f --cursor siem.cursor --post URL', 'deliver every event to a SIEM'],
  ],
  async run(flags, context) {
    const { last = 0 } = flags;
    if (!Number.isInteger(last) || last < 0 || last > LAST_MAX)
      throw usage(`--last: not a number from 0 to ${LAST_MAX}`);
    const cursor = flags.cursor === undefined ? undefined : openCursor(flags.cursor);
    const connection = await connect(flags, context, {}, cursor);
    const { client, close } = connection;
    try {
      await (cursor || flags.post !== undefined
        ? feed(connection, cursor, flags, context)
        : show(client, flags, context));
    } finally {
      await close();
    }
  },
};

type Flags = InferredOptionTypes<typeof options>;

function formatter({ json, post }: Flags): (event: LoggedEvent) => string {
  if (!json && post === undefined) return eventLine;
  return (event) => JSON.stringify({ ...eventJson(event), verified: event.verified });
}

async function show(client: Client, flags: Flags, context: ProcessContext): Promise<void> {
  const { last = LAST_DEFAULT } = flags;
  const [label, format] = [readLabels(flags), formatter(flags)];
  let verdict = UNCHECKED;
  const report = verdictReporter(flags, context);
  function onVerdict(soFar: ClientVerdict): void {
    verdict = soFar;
    if (flags.json) report(verdict);
    else exitWith(verdict, flags, context);
  }
  async function list(from: RangeBound, to?: number): Promise<void> {
    for await (const event of client.list({ label, from, to, onVerdict })) context.out(format(event));
    if (!flags.json) context.err(formatVerdict(verdict));
  }
  let next = readMoment(flags.since, '--since');
  if (next === undefined) {
    next = await endOf(client, flags.follow);
    if (last > 0 && next > 0) await list(await startOf(client, label, next, last), next - 1);
  } else if (!flags.follow) await list(next);
  if (!flags.follow) return;
  const reporters = { onVerdict: report, ...errorReporter(context) };
  for await (const event of client.follow({ label, from: next, ...reporters })) context.out(format(event));
}

async function feed(
  { client, trust }: Connection,
  cursor: Cursor | undefined,
  flags: Flags,
  context: ProcessContext,
): Promise<void> {
  const label = readLabels(flags);
  const deliver = receiverOf(flags, context);
  const { next, save } = cursor?.bind({ trust, tenant: client.tenant, labels: label }) ?? {};
  let from = next ?? readMoment(flags.since, '--since');
  if (from === undefined && flags.last !== undefined)
    from = await startOf(client, label, await endOf(client, flags.follow), flags.last);
  from ??= 0;
  // Otherwise a restart before the first delivery would move a relative start.
  await save?.(from);
  const stop = new AbortController();
  const report = verdictReporter(flags, context);
  let withheld: number | undefined;
  function onVerdict(verdict: ClientVerdict): void {
    report(verdict);
    const checks: readonly Check[] = verdict.checks;
    withheld ??= checks.find(({ name }) => name === 'label')?.withheldAt;
    if (withheld !== undefined) stop.abort();
  }
  const stream = { label, from, onVerdict };
  const events = flags.follow
    ? client.follow({ ...stream, signal: stop.signal, ...errorReporter(context) })
    : client.list(stream);
  await runFeed(events, { format: formatter(flags), deliver, save, withheldAt: () => withheld }).finally(() =>
    stop.abort(),
  );
}

function receiverOf({ post: url, header = [], timeout }: Flags, context: ProcessContext): Deliver {
  if (url === undefined)
    return async (lines) => {
      context.out(lines.join('\n'));
      await context.flush?.();
    };
  const headers = header.flatMap((one) =>
    one.startsWith('@')
      ? readText(one.slice(1), '--header')
          .trim()
          .split(/[\r\n]+/)
      : one,
  );
  return createPoster({
    url,
    headers,
    timeoutMs: readSeconds(timeout, '--timeout'),
    ...errorReporter(context),
  });
}

/** The version of the first of the last `count` events before `end`. */
async function startOf(
  client: Client,
  label: Clauses | undefined,
  end: number,
  count: number,
): Promise<number> {
  if (count === 0 || end === 0) return end;
  if (client.tenant === undefined && !label) return Math.max(0, end - count);
  let [from, found] = [0, 0];
  for await (const { version } of client.find(label ?? [], {
    until: end - 1,
    limit: count,
    digestsOnly: true,
  }))
    [from, found] = [version, found + 1];
  // With fewer matches, the verdict must also cover earlier events, which may be withheld.
  return found < count ? 0 : from;
}

/** The version of the next event. `log-empty` is unsigned, so it is only a reason to wait. */
async function endOf(client: Client, canWait: boolean): Promise<number> {
  try {
    return (await client.snapshot()).snapshot.version + 1;
  } catch (error) {
    if (canWait && error instanceof QedError && error.code === 'log-empty') return 0;
    throw error;
  }
}

/** A stream may never exit, so the exit code alone would hide that a rule missed events. */
function verdictReporter(flags: Flags, context: ProcessContext): (verdict: ClientVerdict) => void {
  let last: ClientVerdict | undefined;
  return (verdict) => {
    const { status, unparsed = 0 } = verdict;
    const isNew = status !== (last?.status ?? 'verified') || (unparsed > 0 && unparsed !== last?.unparsed);
    const hasCaveat = !last && verdict.checks.some(isRulesUnchecked);
    if (flags.verify && (isNew || hasCaveat)) context.err(formatVerdict(verdict));
    last = verdict;
    exitWith(verdict, flags, context);
  };
}

/** Reports connection errors, suppressing consecutive duplicates. */
function errorReporter(context: ProcessContext): { readonly onError: (error: QedError) => void } {
  let lastMessage = '';
  return {
    onError({ message }) {
      if (message !== lastMessage) context.err(`${message}; retrying, no events will be skipped`);
      lastMessage = message;
    },
  };
}
