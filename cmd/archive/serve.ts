// qed archive serve: serves an archive over HTTP without a node.
import { randomUUID } from 'node:crypto';
import { isLoopback } from '../../src/http/listen.ts';
import { parseBoundCredential, tokenClaims } from '../../src/client/bound-credential.ts';
import { type ApiKey, singleKey } from '../../src/http/auth.ts';
import { openFiles } from './locations.ts';
import { type Command } from '../cli/command.ts';
import { createLogger, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { usage } from '../cli/flags.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { software } from '../version/version.ts';

const options = {
  archive: { type: 'string', demandOption: true, describe: 'A directory, or s3://bucket/prefix' },
  trust: { ...trustOption, demandOption: true },
  'http-addr': { type: 'string', describe: 'Listen address', defaultDescription: '127.0.0.1:8900' },
  'api-key': {
    alias: 'k',
    type: 'string',
    describe: 'API key for reading events; prefer QED_API_KEY',
    defaultDescription: 'random on loopback; elsewhere, no events are served',
  },
  ...logOption,
} as const;

export const serve: Command<typeof options> = {
  command: 'serve <archive>',
  describe: 'Serve the explorer, the read API and the tiles of an archive',
  options,
  examples: [
    ['$0 archive serve /mnt/nas/audit --trust log.pub', 'then open the printed link'],
    ['$0 archive serve s3://audit/log --trust log.pub --http-addr :8900', 'a public mirror, without events'],
  ],
  async run(flags, context) {
    const listener = readListenAddress('--http-addr', flags['http-addr'], 8900);
    // Other users of this machine can reach the port too.
    const generated =
      flags['api-key'] === undefined && isLoopback(listener.address) ? randomUUID() : undefined;
    const fragment = generated === undefined ? '' : `#api-key=${generated}`;
    const settings = {
      listener,
      eventKeys: readEventKeys(flags['api-key'] ?? generated),
      trust: readTrust(flags.trust),
      logger: createLogger(flags.log),
      files: await openFiles(flags.archive, 'ARCHIVE', {}, context),
    };
    const { startArchiveServer } = await import('./archive-server.ts');
    const { url, extent } = await startArchiveServer(settings, context);
    context.out(`${software} serves the archive ${settings.files.name} at ${url}`);
    context.out(
      extent === undefined
        ? 'Only tiles are served. To serve events at this address, set QED_API_KEY.'
        : `${extent} Restart for later events and erasures.\nOpen the explorer: ${url}/${fragment}`,
    );
    await waitForShutdown();
  },
};

function readEventKeys(key: string | undefined): readonly ApiKey[] {
  if (key === undefined) return [];
  if (parseBoundCredential(key).tenant || Object.keys(tokenClaims(key)).length > 0)
    throw usage('--api-key must be a key that is not bound to a tenant', {
      hint: 'The key can read the events of all tenants. Set QED_API_KEY to an unbound key.',
    });
  return [singleKey(key)];
}
