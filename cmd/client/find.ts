// qed client find: lists the events with a label and verifies completeness.
import { type LoggedEvent } from '../../src/verify/logged-event.ts';
import { formatJson, type Command } from '../cli/command.ts';
import { connect, connectionOptions, readOptions, tenantOptions, payloadOptions } from './connect.ts';
import { filterOptions, ORDERS, readFilter } from './label-flags.ts';
import { counted, eventJson, eventLine } from './print-events.ts';
import { MOMENT, readEndMoment, readMoment } from './range-flags.ts';
import { formatVerdict, verdictJson, exitWith } from './print.ts';
import { saveProof, saveOption } from './save-proof.ts';

const options = {
  ...filterOptions,
  order: { choices: ORDERS, default: 'desc' as const, describe: 'Oldest (asc) or newest (desc) first' },
  count: { type: 'boolean', conflicts: 'limit', describe: 'Print only the number of matches' },
  since: { type: 'string', describe: `Start of the range: ${MOMENT}` },
  until: {
    type: 'string',
    describe: 'End of the range; a date includes that day',
    defaultDescription: 'the newest',
  },
  limit: { type: 'number', describe: 'Maximum number of events; 0 only counts' },
  ...saveOption,
  ...readOptions,
  ...payloadOptions,
  ...connectionOptions,
  ...tenantOptions,
} as const;

export const find: Command<typeof options> = {
  command: 'find',
  describe: 'Find all events with a label, with a completeness proof',
  options,
  examples: [
    ['$0 client find --label user:alice', 'everything about alice, the newest first'],
    ['$0 client find --label account:42 --since 2026-12-01', 'what happened since December'],
    ['$0 client find --tenant acme --count', 'the number of events of a tenant'],
    ['$0 client find --label account:42 --save account-42.json', 'save the result for offline verification'],
  ],
  async run(flags, context) {
    const limit = flags.count === true ? 0 : flags.limit;
    const since = readMoment(flags.since, '--since');
    const until = readEndMoment(flags.until, '--until');
    const { client, close } = await connect(flags, context);
    try {
      const events: LoggedEvent[] = [];
      const found = client.find(readFilter(flags) ?? [], {
        since,
        until,
        limit,
        order: flags.order,
        keepProof: flags.save !== undefined,
      });
      for await (const event of found) {
        if (flags.json) events.push(event);
        else context.out(eventLine(event));
      }
      const { proven, verdict } = found;
      exitWith(verdict, flags, context);
      if (flags.json)
        context.out(
          formatJson({
            ...proven,
            count: found.count,
            ...verdictJson(verdict),
            events: events.map(eventJson),
          }),
        );
      else if (flags.count === true) context.out(String(found.count));
      else if (limit === 0) context.out(counted(found.count!, 'event'));
      else if (proven === undefined) context.out('0 events: nothing matches in this interval');
      else {
        const begin = proven.from === 0 ? '' : ` from version ${proven.from}`;
        const claim = proven.verified ? 'complete' : 'not verified,';
        context.out(`${counted(proven.events, 'event')}, ${claim}${begin} up to version ${proven.to}`);
      }
      if (!flags.json) context.err(formatVerdict(verdict));
      if (flags.save !== undefined) saveProof(flags.save, await found.save(), context);
    } finally {
      await close();
    }
  },
};
