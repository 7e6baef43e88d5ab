// qed client list: shows a part of the log, in order.
import { UNCHECKED } from '../../src/verify/checks.ts';
import { type LoggedEvent } from '../../src/verify/logged-event.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { connect, connectionOptions, readOptions, payloadOptions, tenantOptions } from './connect.ts';
import { labelOption, readLabels } from './label-flags.ts';
import { counted, eventJson, eventLine } from './print-events.ts';
import { MOMENT, readEndMoment, readMoment } from './range-flags.ts';
import { formatVerdict, verdictJson, exitWith } from './print.ts';

const LIMIT = 100;

const options = {
  since: { type: 'string', default: '0', describe: `The first event: ${MOMENT}` },
  until: {
    type: 'string',
    describe: 'The last event; a date includes that day',
    defaultDescription: 'the newest',
  },
  limit: { type: 'number', default: LIMIT, describe: 'Maximum number of events' },
  ...readOptions,
  ...labelOption,
  ...tenantOptions,
  ...payloadOptions,
  ...connectionOptions,
} as const;

export const list: Command<typeof options> = {
  command: 'list',
  describe: 'List events in the order of the log',
  options,
  examples: [
    ['$0 client list', `the first ${LIMIT} events`],
    ['$0 client list --since 2026-12-17 --limit 1000', 'what was logged since that day'],
  ],
  async run(flags, context) {
    if (!Number.isInteger(flags.limit) || flags.limit < 0) throw usage('--limit: not a non-negative integer');
    const from = readMoment(flags.since, '--since');
    const to = readEndMoment(flags.until, '--until');
    const { client, close } = await connect(flags, context);
    try {
      const events: LoggedEvent[] = [];
      let verdict = UNCHECKED;
      let next: LoggedEvent | undefined;
      for await (const event of client.list({
        label: readLabels(flags),
        from,
        to,
        onVerdict: (soFar) => (verdict = soFar),
      })) {
        if (events.length === flags.limit) {
          next = event;
          break;
        }
        events.push(event);
        if (!flags.json) context.out(eventLine(event));
      }
      exitWith(verdict, flags, context);
      const [first, last] = [events.at(0), events.at(-1)];
      const { verified } = verdictJson(verdict);
      if (flags.json) {
        context.out(
          formatJson({ verified, verdict, next: next?.version ?? null, events: events.map(eventJson) }),
        );
        return;
      }
      const span = first && last ? ` from version ${first.version} to ${last.version}` : '';
      context.out(`${counted(events.length, 'event')}, ${verified ? 'complete' : 'not verified,'}${span}`);
      context.err(formatVerdict(verdict));
      if (next) context.err(`More events follow: --since ${next.version}`);
    } finally {
      await close();
    }
  },
};
