// qed agent publisher: delivers verified snapshots to stores, files, databases and WebSockets.
import { parseSinkName } from '../../agents/publisher/sink.ts';
import { readUrls, splitList, listOption } from '../cli/flags.ts';
import { agentOptions, keepOption, qedUrlsOption, readKeep, startAgent } from './flags.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { waitForShutdown } from '../cli/daemon.ts';

const PORT = 8300;

const options = {
  ...agentOptions(PORT),
  endpoints: { ...listOption, describe: 'Snapshot stores, comma-separated' },
  ...qedUrlsOption,
  sink: { ...listOption, describe: 'file:PATH, sqlite:PATH or ws:ADDR; may be repeated' },
  ...keepOption('Snapshots kept for slow sinks and replays'),
} as const;

export const publisherCommand: Command<typeof options> = {
  command: 'publisher',
  describe: 'Deliver verified snapshots to stores and sinks',
  options,
  examples: [
    ['$0 agent publisher --join 127.0.0.1:8400 --endpoints http://127.0.0.1:8888', 'to a snapshot store'],
    [
      '$0 agent publisher --qedUrls http://127.0.0.1:8800 --state-dir ./publisher --sink file:snapshots.jsonl --sink sqlite:snapshots.db --sink ws::6001',
      'to a file, a database and WebSocket clients on port 6001',
    ],
  ],
  epilogue: 'Verify a store, or a file or SQLite sink, with qed audit --compare.',
  hasVerdict: false,
  async run(flags, context) {
    const { startPublisher } = await import('../../agents/publisher/publisher.ts');
    const sinks = splitList(flags.sink).map(parseSinkName);
    const endpoints = readUrls(flags.endpoints, '--endpoints');
    const qedUrls = readUrls(flags.qedUrls, '--qedUrls');
    const agent = await startAgent(flags, { role: 'publisher', port: PORT, qedUrls }, context);
    const publisher = await startPublisher(agent, {
      endpoints,
      sinks,
      storeKey: flags['store-key'],
      keep: readKeep(flags),
    });
    context.defer(publisher.close);
    offerHealthCheck(agent.metricsAddr);
    await waitForShutdown();
  },
};
