// qed agent publisher: delivers verified snapshots to stores, files, databases and WebSockets.
import { type Argv, type InferredOptionTypes } from 'yargs';
import { parseSinkName } from '../../agents/publisher/sink.ts';
import { readUrls, splitList } from '../cli/flags.ts';
import { withSettings } from '../cli/settings.ts';
import { agentOptions, endpointsOption, keepOption, qedUrlsOption, readKeep, runAgent } from './flags.ts';

const PORT = 8300;

const options = {
  ...agentOptions(PORT),
  ...endpointsOption('Snapshot stores, comma-separated'),
  ...qedUrlsOption,
  sink: {
    type: 'string',
    array: true,
    nargs: 1,
    describe: 'file:PATH, sqlite:PATH or ws:ADDR; may be repeated',
  },
  ...keepOption('Snapshots kept for slow sinks and replays'),
} as const;

function build(command: Argv) {
  return withSettings(command, options)
    .example(
      '$0 agent publisher --join 127.0.0.1:8400 --endpoints http://127.0.0.1:8888',
      'to a snapshot store',
    )
    .example(
      '$0 agent publisher --qedUrls http://127.0.0.1:8800 --state ./publisher --sink file:snapshots.jsonl --sink sqlite:snapshots.db --sink ws::6001',
      'to a file, a database and WebSocket clients on port 6001',
    )
    .epilogue('Verify a store, or a file or SQLite sink, with qed audit --compare.');
}

export function addPublisher(agent: Argv): Argv {
  return agent.command('publisher', 'Deliver verified snapshots to stores and sinks', build, run);
}

type Flags = InferredOptionTypes<typeof options>;

async function run(flags: Flags): Promise<void> {
  const { startPublisher } = await import('../../agents/publisher/publisher.ts');
  const sinks = splitList(flags.sink).map(parseSinkName);
  const endpoints = readUrls(flags.endpoints, '--endpoints');
  const qedUrls = readUrls(flags.qedUrls, '--qedUrls');
  return runAgent(flags, { role: 'publisher', port: PORT, qedUrls }, (agent) =>
    startPublisher(agent, { endpoints, sinks, storeKey: flags['store-key'], keep: readKeep(flags) }),
  );
}
