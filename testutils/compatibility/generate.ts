// Writes <version>.tar.gz: a data directory, its archive and saved proofs, with sealed segments, a
// state snapshot, columns, tenants, label rules, an access event and an erasure; and in lossy/,
// a log with an accepted loss. A tar file keeps the modes of the key files.
// Its private keys are public: they sign only logs under test-only.invalid.
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { software } from '../../cmd/version/version.ts';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { openSnapshots } from '../../src/server/archive/snapshots.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { assert } from '../../src/core/base/errors.ts';
import { accessEvent } from '../../src/core/protocol/system-events/activity.ts';
import { startServer, type Server, type ServerOptions } from '../../src/server/api/server.ts';
import { randomSeed } from '../../src/server/state/request.ts';
import { fill, flipBit, segmentFiles } from '../fixtures/damaged-log.ts';
import { runQed } from '../fixtures/run-client.ts';
import { isReady, serverOptions } from '../fixtures/servers.ts';
import { withTempDir } from '../fixtures/temp.ts';
import { NOW } from '../fixtures/test-server.ts';
import { until } from '../fixtures/wait-until.ts';
import { access, API_KEY, PERIOD, qedIn, tar } from './commands.ts';

const output = join(import.meta.dirname, `${software.replace('qed ', '')}.tar.gz`);
if (existsSync(output)) throw new Error(`${output} exists: the fixture of a release never changes`);

// Entries are dated in the past and never expire, so that they are valid on any later day.
const offset = NOW - Date.now();
const now = () => Date.now() + offset;

await withTempDir(async (directory) => {
  await withServer(directory, { origin: 'test-only.invalid/fixture' }, (server) =>
    writeLog(directory, server),
  );
  await writeLossyLog(join(directory, 'lossy'));
  const contents = ['data', 'archive', 'proofs', 'trust.txt', 'lossy'];
  await tar(directory, '-czf', output, '--owner=0', '--group=0', ...contents);
});
console.log(`wrote ${output}`);

async function withServer(
  directory: string,
  more: Partial<ServerOptions>,
  work: (server: Server) => Promise<unknown>,
): Promise<void> {
  const archive = { store: openDirectory(join(directory, 'archive')), everyMs: 50 };
  const options = { segmentLength: 256, archive, now, access, ...more };
  const server = await startServer(serverOptions(join(directory, 'data'), options));
  try {
    writeFileSync(join(directory, 'trust.txt'), `${server.node.identity.signer.vkey}\n`);
    await until('the node is ready', () => isReady(server));
    await work(server);
  } finally {
    await server.close();
  }
}

async function writeLog(directory: string, server: Server): Promise<void> {
  const { verifier } = server.node.identity.signer;
  const calls = Array.from({ length: 300 }, (_, id) => `{"id":${id},"eventSource":"s${id % 3}"}\n`);
  writeFileSync(join(directory, 'calls.ndjson'), calls.join(''));
  mkdirSync(join(directory, 'proofs'));
  for (const commandLine of [
    'add opened',
    'add login --label user:alice --tenant acme',
    'add other-login --label user:alice --tenant globex',
    'add secret --label user:alice --tenant acme',
    'rules set --preset cloudtrail',
    'import ./calls.ndjson',
    'erase --query secret --reason request-1 --yes --save ./proofs/erasure',
    'add logout --label user:alice --tenant acme --save-receipt ./proofs/receipt',
    'client membership --event opened --save ./proofs/membership --save-tlog-proof ./proofs/tlog-proof',
    'client membership --event never-logged --save ./proofs/absence',
    'search label:user:alice --tenant acme --save ./proofs/search',
    'client incremental --start 0 --end 300 --save ./proofs/incremental',
    'client get --save ./proofs/snapshot',
    'add {"eventName":"StopLogging","eventTime":"2026-01-15T12:00:00Z"} --tenant initech',
    `search ${PERIOD} action=StopLogging --save ./proofs/period`,
  ])
    await qedIn(directory, `${commandLine} --endpoint http://${server.addresses.httpAddr}`, now);
  await server.node.writer.addSystemEvent(accessEvent, {
    counts: [{ credential: 'oidc:person', denied: 0, exports: 0, reads: 1 }],
    minute: NOW,
    nodeId: server.node.identity.nodeId,
    salt: randomSeed(),
  });
  await until('columns exist', () => segmentFiles(join(directory, 'data'), /\.columns$/).length > 0);
  await until(
    'a state snapshot exists',
    async () =>
      (await openSnapshots(openDirectory(join(directory, 'archive')), verifier)).snapshots.length > 0,
  );
}

/** Loses the entries of the first segment, and some payloads of the second. */
async function writeLossyLog(directory: string): Promise<void> {
  mkdirSync(directory);
  const options = { origin: 'test-only.invalid/lossy', cacheBytes: 0 };
  const manifest = () => parseManifest(readFileSync(join(directory, 'archive', 'manifest')));
  await withServer(directory, options, async (server) => {
    await fill(server);
    await until('it is evicted', () => server.node.reader.isEvicted(1023) && manifest().snapshots.length > 0);
  });
  for (const [kind, segment] of [
    ['entries', 0],
    ['payloads', 1],
  ] as const) {
    const folder = join(directory, 'archive', kind);
    flipBit(join(folder, readdirSync(folder).sort()[segment]!));
  }
  await withServer(directory, options, async ({ addresses }) => {
    const repair = ['archive', 'repair', '--accept-data-loss', '--mgmt-endpoint', addresses.mgmtAddr!];
    const { out, err } = await runQed([...repair, '-k', API_KEY], { now });
    assert(manifest().lost.length > 0, `the repair listed no loss: ${out}${err}`);
  });
}
