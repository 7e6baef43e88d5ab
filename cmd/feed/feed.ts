// qed feed: delivers verified events to one destination, or to those in an application's list.
import { createThreadCollector } from '../../src/core/base/memory/garbage.ts';
import { type Daemon } from '../../src/delivery/feed/daemon.ts';
import { isGuessable } from '../../src/server/http-toolkit/auth.ts';
import { formatAddress, listen } from '../../src/server/http-toolkit/listen.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { createLogger, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { readSeconds, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { readEndpoints } from '../client/connect.ts';
import { software } from '../version/version.ts';
import { checkForm, options, PORT } from './flags.ts';

const COLLECT_MS = 500;

export const feedCommand: Command<typeof options> = {
  command: 'feed [query..]',
  describe: SUMMARIES.feed,
  options,
  examples: [
    ['$0 feed --cursor siem.cursor --post URL', 'deliver every event to a SIEM'],
    ['$0 feed --cursor otlp.cursor --format otlp --post URL/v1/logs', 'or to an OpenTelemetry receiver'],
    ['$0 feed --list feeds.json --state-dir feeds', "deliver each tenant's events to its own SIEM"],
  ],
  async run(flags, context) {
    checkForm(flags);
    const secret = flags['feed-secret'];
    if (secret !== undefined && isGuessable(secret))
      throw usage('the feed secret is easy to guess', { hint: 'Generate one with: openssl rand -hex 32' });
    const listEveryMs = readSeconds(flags['list-interval'] ?? '5s', '--list-interval');
    const wanted = readListenAddress('--metrics-addr', flags['metrics-addr'], PORT, {
      allowPortFallback: true,
    });
    const logger = createLogger(flags.log, { hasBanner: true });
    const stop = new AbortController();
    // The help loads every command, and should load neither the lock's database nor the server.
    const { openDaemon } = await import('./open-daemon.ts');
    const daemon = await openDaemon(flags, context, { logger, stop });
    if (flags.once) return deliverOnce(daemon, flags.list !== undefined, context);

    const { buildFeedApi } = await import('../../src/delivery/feed/api.ts');
    const app = await buildFeedApi(daemon, secret, logger);
    context.defer(() => app.close());
    const address = formatAddress(await listen(app, wanted));
    // Left to V8, the garbage of many small requests would be several times the live memory.
    const collector = setInterval(createThreadCollector(), COLLECT_MS);
    context.defer(() => clearInterval(collector));
    void waitForShutdown().then(() => stop.abort());
    const endpoints = readEndpoints(flags.endpoint).join(', ');
    context.out(`${software} feeds events from ${endpoints}; see http://${address}/healthcheck`);
    offerHealthCheck(address);
    return daemon.run(listEveryMs);
  },
};

async function deliverOnce(daemon: Daemon, isList: boolean, context: ProcessContext): Promise<void> {
  try {
    await daemon.runOnce();
  } finally {
    // This output takes the place of the status route.
    for (const { name, state, message, lastError } of isList ? daemon.feeds() : [])
      if (state === 'paused' || (state !== 'current' && lastError))
        context.out(`${name}: ${lastError?.message ?? message}`);
  }
  const { size = 0, delivered } = daemon.status();
  if (size === 0) context.out('Delivered nothing: the node reports an empty log.');
  else
    context.out(
      `Delivered ${delivered} verified ${delivered === 1 ? 'event' : 'events'}, up to version ${size - 1}.`,
    );
}
