// qed relay: delivers the events that PostgreSQL transactions have committed with qed.audit().
import { isLoopbackUrl } from '../../src/core/base/address.ts';
import { readWholeCredential } from '../../src/client/tenants.ts';
import { proxyAwareTransport } from '../../src/server/http-toolkit/proxy-node.ts';
import { formatAddress, listen } from '../../src/server/http-toolkit/listen.ts';
import { SCHEMA } from '../../src/delivery/relay/schema.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { createLogger, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { readCa, usage } from '../cli/flags.ts';
import { readTrust, readTrustText, TRUST_HINT, trustOption } from '../cli/trust-flag.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { connectionOptions, readEndpoints } from '../client/connect.ts';
import { software } from '../version/version.ts';

const PORT = 18400;

const options = {
  'print-schema': {
    type: 'boolean',
    default: false,
    describe: 'Print the SQL that creates the outbox and qed.audit(), and exit',
  },
  'database-url': {
    type: 'string',
    describe: 'PostgreSQL connection URL, with sslmode unless it is local; prefer DATABASE_URL',
  },
  endpoint: connectionOptions.endpoint,
  'api-key': {
    ...connectionOptions['api-key'],
    describe: 'API key of its own, with the scope application; prefer QED_API_KEY',
  },
  discover: connectionOptions.discover,
  'tls-ca': { ...connectionOptions['tls-ca'], describe: 'Additional CA certificates for the nodes, PEM' },
  trust: { ...trustOption, describe: `${trustOption.describe}; a file is reloaded when it changes` },
  'metrics-addr': {
    type: 'string',
    describe: 'Listen address for health checks and metrics',
    defaultDescription: `127.0.0.1:${PORT}, or a free port`,
  },
  ...logOption,
} as const;

export const relayCommand: Command<typeof options> = {
  command: 'relay',
  describe: SUMMARIES.relay,
  options,
  examples: [
    ['$0 relay --print-schema | psql "$DATABASE_URL"', 'set up the database'],
    ['$0 relay -e https://audit.example.org --trust trust.txt', 'deliver from DATABASE_URL'],
  ],
  hasVerdict: false,
  async run(flags, context) {
    if (flags['print-schema']) {
      context.out(SCHEMA);
      return;
    }
    const databaseUrl = readDatabaseUrl(flags['database-url'] ?? process.env['DATABASE_URL']);
    const apiKey = readApiKey(flags['api-key']);
    const endpoints = readEndpoints(flags.endpoint);
    const currentTrust = trustReader(flags.trust, endpoints);
    const wanted = readListenAddress('--metrics-addr', flags['metrics-addr'], PORT, {
      allowPortFallback: true,
    });
    const logger = createLogger(flags.log, { hasBanner: true });
    // The help loads every command, and should not load the database driver.
    const { openPostgresOutbox } = await import('../../src/delivery/relay/postgres.ts');
    const { Relay } = await import('../../src/delivery/relay/relay.ts');
    const { buildRelayApi } = await import('../../src/delivery/relay/api.ts');

    const { transport, close } = proxyAwareTransport({ ca: readCa(flags['tls-ca']) });
    context.defer(close);
    const outbox = openPostgresOutbox(databaseUrl);
    context.defer(outbox.close);
    const shutdown = waitForShutdown();
    const connection = { endpoints, apiKey, discover: flags.discover, transport, now: context.now };
    const relay = new Relay({ outbox, connection, readTrust: currentTrust, logger });
    context.defer(() => relay.stop());
    const app = await buildRelayApi(() => relay.status(), logger);
    context.defer(() => app.close());
    const address = formatAddress(await listen(app, wanted));
    context.out(
      `${software} relays qed.outbox to ${endpoints.join(', ')}; see http://${address}/healthcheck`,
    );
    offerHealthCheck(address);
    await shutdown;
  },
};

/** Errors omit the URL, which may contain a password. */
function readDatabaseUrl(url = ''): string {
  // These characters end the host part. The driver would take the password's start for a port.
  if (/^\w+:\/\/[^/?#@:[]*:(?!\d+[/?].*=)[^@/?#]*[/?#][^@]*@/.test(url))
    throw usage('the password in the database URL contains #, / or ?', {
      hint: 'Percent-encode them as %23, %2F and %3F, or move the password to PGPASSWORD.',
    });
  if (/^postgres(?:ql)?:\/\//.test(url)) return url;
  throw usage(url === '' ? 'no database is given' : 'the database URL does not start with postgres://', {
    hint: 'Set DATABASE_URL, such as postgres://user:password@host/database.',
  });
}

function readApiKey(apiKey: string | undefined): string {
  if (apiKey === undefined)
    throw usage('the relay needs an API key, because its events have tenants', {
      hint: 'Set QED_API_KEY to an API key of its own, such as one from qed key create relay --scope application.',
    });
  readWholeCredential(apiKey, undefined);
  return apiKey;
}

/** Invalid trust prevents the start. Later, it only suspends delivery. */
function trustReader(given: string | undefined, endpoints: readonly string[]): (() => string) | undefined {
  if (given === undefined) {
    if (endpoints.every(isLoopbackUrl)) return undefined;
    throw usage('--trust must be given, unless the node is on loopback', { hint: TRUST_HINT });
  }
  readTrust(given);
  return () => readTrustText(given);
}
