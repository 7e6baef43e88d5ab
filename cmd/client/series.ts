// qed client series: queries a log and its successors as one.
import { type InferredOptionTypes } from 'yargs';
import { QedError } from '../../src/base/errors.ts';
import { encodeHex } from '../../src/crypto/encoding.ts';
import { formatVkey } from '../../src/crypto/vkey.ts';
import { passed, type Check, type ClientVerdict } from '../../src/client/checks.ts';
import { openSeries, seriesVerdict, type SeriesLog, type Series } from '../../src/client/series.ts';
import { checkLinked } from '../../src/tools/pinned-keys.ts';
import { print, type Command } from '../cli/command.ts';
import { acceptLossOption, readPolicy, readSuccessorKeys, readVkey, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connectionOptions, readConnection, tenantOptions, payloadOptions, unlinkedKeys } from './connect.ts';
import { counted, eventJson, eventLine } from './print-events.ts';
import { formatVerdict, verdictJson, exitWith } from './print.ts';
import { queryOptions, readEventDigest } from './event-flags.ts';
import { PayloadTally } from '../../src/client/logged-event.ts';

const { forget: _forget, verify: _verify, ...connection } = connectionOptions;

const options = {
  ...queryOptions,
  label: { type: 'string', describe: 'List the events with this label in all logs' },
  limit: { type: 'number', describe: 'With --label: maximum number of events, newest first' },
  ...acceptLossOption,
  ...tenantOptions,
  ...payloadOptions,
  ...connection,
  endpoint: {
    ...connection.endpoint,
    describe: 'Nodes of all logs, in any order; https://<origin> is also tried',
  },
  vkey: { ...connection.vkey, demandOption: true, describe: 'Verifier key or key file of the first log' },
  policy: {
    ...connection.policy,
    array: true,
    nargs: 1,
    describe: 'C2SP tlog-policy with the required cosignatures; repeat for per-log policies',
  },
} as const;
type Flags = InferredOptionTypes<typeof options>;

export const series: Command<typeof options> = {
  command: 'series',
  describe: 'Query a log and its successors as one',
  options,
  examples: [
    [
      '$0 client series --vkey 2024.pub -e http://log-2024:8800,http://log-2025:8800 --event "payment 17"',
      'was it ever logged?',
    ],
    ['$0 client series --vkey 2024.pub -e http://log-2024:8800,http://log-2025:8800', 'list the logs'],
  ],
  async run(flags, context) {
    const isEventQuery = ['event', 'file', 'event-digest'].some((name) => flags[name] !== undefined);
    if (isEventQuery && flags.label !== undefined) throw usage('specify an event or a label, not both');
    if (flags.limit !== undefined && flags.label === undefined) throw usage('--limit requires --label');
    if (flags.limit === 0) throw usage('--limit must be at least 1: a series has no count');
    const { options: shared, pins, close } = readConnection(flags, context);
    try {
      const trust = readVkey(flags.vkey);
      checkLinked(formatVkey(trust), unlinkedKeys(flags, pins, formatVkey(trust)));
      const seriesClient = openSeries({
        ...shared,
        trust,
        policies: (flags.policy ?? []).map((path) => readPolicy(path, '--policy')!),
        acceptLoss: readSuccessorKeys(flags['accept-loss']),
        findByName: true,
        headStoreOf: (vkey) => pins?.headStore(vkey, unlinkedKeys(flags, pins, vkey)),
      });
      const decide: Decide = (logs, ...results) => seriesVerdict(logs, shared.maxAgeMs, results);
      let output: Output;
      if (flags.label !== undefined)
        output = await findLabel(seriesClient, flags.label, decide, flags, context);
      else if (isEventQuery)
        output = await findEvent(
          seriesClient,
          {
            eventDigest: await readEventDigest(flags, context),
            orBlinded: flags['event-digest'] !== undefined,
          },
          decide,
        );
      else output = await listLogs(seriesClient, decide);
      const { json, lines, verdict } = output;
      exitWith(verdict, { verify: true }, context);
      print(
        context,
        flags.json,
        { ...json, ...verdictJson(verdict) },
        [...lines, formatVerdict(verdict)].join('\n'),
      );
    } finally {
      await close();
    }
  },
};

type Decide = (logs: readonly SeriesLog[], ...results: readonly Check[]) => ClientVerdict;

interface Output {
  readonly json: object;
  readonly lines: readonly string[];
  readonly verdict: ClientVerdict;
}

async function listLogs(seriesClient: Series, decide: Decide): Promise<Output> {
  const logs = await seriesClient.logs();
  return { json: { logs: logs.map(logJson) }, lines: logs.map(logLine), verdict: decide(logs) };
}

async function findEvent(
  seriesClient: Series,
  query: { readonly eventDigest: Uint8Array; readonly orBlinded: boolean },
  decide: Decide,
): Promise<Output> {
  const { eventDigest } = query;
  const found = await seriesClient.membership(query);
  if (found.exists) {
    const { log, membership, unavailable } = found;
    const { version, proof } = membership;
    const time = proof.entry!.time;
    const lines = [`Logged in ${log.origin} as version ${version}, ${new Date(time).toISOString()}`];
    if (unavailable.length > 0)
      lines.push(`Possibly also logged earlier: ${unavailable.join(', ')} could not be queried`);
    const json = {
      exists: true,
      log: log.vkey,
      version,
      time,
      unavailable,
      eventDigest: encodeHex(eventDigest),
    };
    return { json, lines, verdict: membership.verdict };
  }
  const { logs, time, lost } = found;
  const lines = [`In none of ${counted(logs.length, 'log')}, as of ${new Date(time).toISOString()}`];
  for (const origin of lost)
    lines.push(`ATTENTION: ${origin} has lost its newest events. It may have been among them`);
  const json = { exists: false, logs: logs.map(logJson), time, lost, eventDigest: encodeHex(eventDigest) };
  return { json, lines, verdict: decide(logs, passed('event', `${json.eventDigest} is NOT in these logs`)) };
}

async function findLabel(
  seriesClient: Series,
  label: string,
  decide: Decide,
  flags: Flags,
  context: ProcessContext,
): Promise<Output> {
  // Listed first, so that the verdict never names a log that began after the search.
  const logs = await seriesClient.logs();
  const events: unknown[] = [];
  const tally = new PayloadTally();
  let unparsed = 0;
  // These name the rules of each log, or say that they were not checked.
  const statements: Check[] = [];
  function onVerdict(verdict: ClientVerdict, origin: string): void {
    // The search follows successors again, and the verdict would omit a new log and its caveats.
    if (!logs.some((log) => log.origin === origin))
      throw new QedError('busy', `the series has grown by ${origin} during the query`, { hint: 'Retry.' });
    unparsed += verdict.unparsed ?? 0;
    for (const { name, message } of verdict.checks)
      if (name === 'label') statements.push(passed(name, `${origin}: ${message}`));
  }
  for await (const event of seriesClient.find(label, { limit: flags.limit, onVerdict })) {
    tally.add(event);
    events.push({ log: event.origin, ...eventJson(event) });
    if (!flags.json) context.out(`${event.origin}  ${eventLine(event)}`);
  }
  const extent =
    events.length === flags.limit ? `the newest ${counted(events.length, 'event')}` : 'all events';
  const check = passed('label', `${extent} of ${JSON.stringify(label)}`);
  return {
    json: { events, logs: logs.map(logJson) },
    lines: [`${counted(events.length, 'event')} in ${counted(logs.length, 'log')}`],
    verdict: decide(logs, unparsed > 0 ? { ...check, unparsed } : check, ...statements, tally.check()),
  };
}

function logLine({ origin, end }: SeriesLog): string {
  if (!end) return `${origin}  accepts events`;
  const entries = counted(end.size, 'entry').replace('entrys', 'entries');
  return end.closedAt === null
    ? `${origin}  lost its newest events; ${entries} are left`
    : `${origin}  closed ${new Date(end.closedAt).toISOString()} with ${entries}`;
}

function logJson({ vkey, end }: SeriesLog): unknown {
  return end ? { vkey, size: end.size, closedAt: end.closedAt } : { vkey };
}
