// qed archive serve: serves an archive over HTTP without a node.
import { type InferredOptionTypes } from 'yargs';
import { parseBoundCredential, tokenClaims } from '../../src/client/bound-credential.ts';
import { type ApiKey, singleKey } from '../../src/http/auth.ts';
import { openFiles } from './locations.ts';
import { type Command } from '../cli/command.ts';
import { createLogger, logOption, readListenAddress, waitForShutdown } from '../cli/daemon.ts';
import { usage } from '../cli/flags.ts';
import { readTrust, trustOption } from '../cli/trust-flag.ts';
import { software } from '../version/version.ts';

const options = {
  trust: { ...trustOption, describe: `${trustOption.describe}, to verify the checkpoint at startup` },
  'http-addr': { type: 'string', describe: 'Listen address', defaultDescription: '127.0.0.1:8900' },
  'with-events': {
    type: 'boolean',
    default: false,
    describe: 'Also serve headers and payloads; requires an API key',
  },
  'api-key': {
    alias: 'k',
    type: 'string',
    describe: 'With --with-events: API key required to read payloads; prefer QED_API_KEY',
  },
  ...logOption,
} as const;

export const serve: Command<typeof options> = {
  command: 'serve <archive>',
  describe: "Serve an archive's checkpoint, tiles and entries over HTTP",
  options,
  positional: (command) =>
    command.positional('archive', { type: 'string', describe: 'A directory, or s3://bucket/prefix' }),
  examples: [
    ['$0 archive serve /mnt/nas/audit --http-addr :8900', 'run a public mirror; no secrets needed'],
    ['$0 audit http://127.0.0.1:8900 --trust log.pub', 'verify the mirror'],
    [
      'QED_API_KEY=… $0 archive serve s3://backups/audit --http-addr :8900 --with-events',
      'also serve payloads to authenticated clients',
    ],
  ],
  async run(flags, context) {
    const target = flags['archive'];
    if (typeof target !== 'string') throw usage('<archive> is required');
    context.hideArguments('qed archive serve');
    const wanted = readListenAddress('--http-addr', flags['http-addr'], 8900);
    const eventKeys = readEventKeys(flags);
    const { buildMirror } = await import('../../src/archive/mirror-server.ts');
    const { formatAddress, listen } = await import('../../src/http/listen.ts');
    const { readHead } = await import('../../src/archive/signed-notes.ts');
    const files = await openFiles(target, 'ARCHIVE', {});
    if (flags.trust !== undefined) await readHead(files, readTrust(flags.trust), 'saved');
    const app = await buildMirror({ files, eventKeys, logger: createLogger(flags.log) });
    const address = await listen(app, wanted);
    context.out(`${software} serves the archive ${files.name} at http://${formatAddress(address)}`);
    await waitForShutdown();
    await app.close();
    await files.close();
  },
};

/** Undefined if payloads are not served. */
function readEventKeys({
  'with-events': isWanted,
  'api-key': key,
}: InferredOptionTypes<typeof options>): readonly ApiKey[] | undefined {
  if (!isWanted) return undefined;
  if (key === undefined) throw usage('--with-events requires an API key', { hint: 'Set QED_API_KEY.' });
  if (parseBoundCredential(key).tenant || Object.keys(tokenClaims(key)).length > 0)
    throw usage('--with-events requires a key that is not bound to a tenant', {
      hint: 'The key can read the events of all tenants. Set QED_API_KEY to an unbound key.',
    });
  return [singleKey(key)];
}
