import { serverOptions } from '../../testutils/fixtures/servers.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { startServer } from '../../src/server/server.ts';
import { type StartFlags } from './flags.ts';
import { formatBanner } from './log-messages.ts';

it('links to the API documentation only if it is served', () =>
  withTempDir(async (path) => {
    const server = await startServer(serverOptions(path));
    const [served, absent] = [true, false].map((hasConsole) =>
      formatBanner(server, { path } as StartFlags, { isTls: false, hasConsole }),
    );
    await server.close();
    expect(served).toContain('/docs');
    expect(absent).not.toContain('/docs');
  }));
