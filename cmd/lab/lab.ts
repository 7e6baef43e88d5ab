// qed lab: a cluster whose members run in the tabs of browsers, for learning.
import { QedError } from '../../src/core/base/errors.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { createLogger, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { software } from '../version/version.ts';

const options = {
  'http-addr': { type: 'string', describe: 'Listen address', defaultDescription: '127.0.0.1:8080' },
  ...logOption,
} as const;

export const labCommand: Command<typeof options> = {
  command: 'lab',
  describe: SUMMARIES.lab,
  options,
  examples: [
    ['$0 lab', 'then open http://localhost:8080/ and follow the page'],
    ['$0 lab --http-addr :8080', 'for members on several computers'],
  ],
  async run(flags, context) {
    const wanted = readListenAddress('--http-addr', flags['http-addr'], 8080);
    const { formatAddress, isLoopback, listen, ownHost, reachableHost } =
      await import('../../src/server/http-toolkit/listen.ts');
    const { buildLab, readLab } = await import('./serve.ts');
    const pages = readLab();
    if (!pages)
      throw new QedError('not-found', 'the pages of the lab were not built', { hint: 'Run npm run build.' });
    const app = await buildLab({ pages, logger: createLogger(flags.log) });
    const address = await listen(app, wanted);
    const host = isLoopback(address) ? 'localhost' : reachableHost(address, ownHost());
    context.out(`${software} serves the lab at http://${formatAddress({ ...address, host })}/`);
    offerHealthCheck();
    await waitForShutdown();
    await app.close();
  },
};
