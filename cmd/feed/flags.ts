// The flags of `qed feed`.
import { type InferredOptionTypes } from 'yargs';
import { logOption } from '../cli/daemon.ts';
import { inGroup, listOption, usage } from '../cli/flags.ts';
import { connectionOptions, payloadOptions, readOptions } from '../client/connect.ts';
import { options as searchOptions } from '../search/flags.ts';

export const PORT = 18500;

const oneFeed = inGroup('One feed:', {
  post: { type: 'string', describe: 'HTTP URL or s3://bucket/prefix that receives the events, in batches' },
  cursor: { type: 'string', describe: 'File that records delivery; if it exists, resume from it' },
  header: { ...listOption, describe: 'Header of each request: "Name: value", or @FILE with one per line' },
  format: {
    choices: ['ndjson', 'otlp'] as const,
    describe: 'JSON lines, or OpenTelemetry logs',
    defaultDescription: 'ndjson',
  },
  since: {
    type: 'string',
    describe: 'Where a new cursor starts: now, a version, an age such as 1h, a UTC day or a timestamp',
    defaultDescription: 'the first event',
  },
  tenant: searchOptions.tenant,
  'tenant-key': searchOptions['tenant-key'],
  'default-tenant': { type: 'boolean', describe: 'Deliver only the default tenant' },
  system: searchOptions.system,
  strict: searchOptions.strict,
  time: {
    choices: ['event', 'log'] as const,
    describe: 'Timestamp of OTLP records: the time that an event states, or when it was logged',
    defaultDescription: 'event',
  },
});

const list = inGroup('A feed for each customer:', {
  list: { type: 'string', describe: 'JSON file or URL with the feeds; changes apply without a restart' },
  'state-dir': { type: 'string', describe: 'Directory that records delivery, for one process' },
  'list-interval': { type: 'string', describe: 'How often the list is read', defaultDescription: '5s' },
  'allow-network': {
    ...listOption,
    describe: 'Loopback, private or link-local network in which destinations may be, such as 10.1.0.0/16',
  },
});

// A feed always verifies, and has no result to print.
const { json: _json, verify: _verify, ...connection } = connectionOptions;

export const options = {
  query: searchOptions.query,
  ...oneFeed,
  ...list,
  'names-url': {
    type: 'string',
    describe: 'Route of your application that returns names for the IDs in events',
  },
  once: { type: 'boolean', default: false, describe: 'Deliver what the log has now, and exit' },
  'metrics-addr': {
    type: 'string',
    describe: 'Listen address for the status, health checks and metrics',
    defaultDescription: `127.0.0.1:${PORT}, or a free port`,
  },
  'feed-secret': {
    type: 'string',
    describe:
      'Bearer token that the status requires, and that is sent to --list and --names-url; prefer QED_FEED_SECRET',
  },
  ...logOption,
  ...readOptions,
  ...payloadOptions,
  ...connection,
} as const;

export type Flags = InferredOptionTypes<typeof options>;

/** Rejects the flags of the other form, which would be ignored. */
export function checkForm(flags: Flags): void {
  const givenOf = (table: object) =>
    Object.keys(table).find((name) => flags[name as keyof Flags] !== undefined);
  if (flags.list === undefined) {
    if (flags.post === undefined)
      throw usage('no destination is given', {
        hint: 'For one feed, pass --post URL --cursor FILE. For many, pass --list FILE --state-dir DIRECTORY.',
      });
    if (givenOf(list)) throw usage(`--${givenOf(list)} requires --list`);
    if (flags.cursor === undefined)
      throw usage('--post requires --cursor', {
        hint: 'Name a new file, in which the feed records how far it has got.',
      });
    return;
  }
  const hint = 'Each entry of the list has its own settings.';
  if (flags.query.length > 0) throw usage('a query cannot be combined with --list', { hint });
  if (givenOf(oneFeed)) throw usage(`--${givenOf(oneFeed)} cannot be combined with --list`, { hint });
  if (flags['state-dir'] === undefined) throw usage('--list requires --state-dir');
}
