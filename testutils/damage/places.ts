// The places of the damage matrix. Each is a directory that is built once, and copied for a case:
// the signing key, the data directories of stopped nodes, and perhaps an archive and its backup.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseManifest, type Manifest } from '../../src/server/archive/manifest.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { assert } from '../../src/core/base/errors.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { formatPrivateKey } from '../../src/core/crypto/keys.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { eraseEvents } from '../../src/server/administration/erasure/service.ts';
import { signToken } from '../../src/server/administration/viewer-tokens/token.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { startServer, type Server, type ServerOptions } from '../../src/server/api/server.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';
import { segmentFiles } from '../fixtures/damaged-log.ts';
import { filesContaining } from '../fixtures/files-containing.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { runQed } from '../fixtures/run-client.ts';
import { anyPort, isReady, joining, OPERATOR_KEY, serverOptions } from '../fixtures/servers.ts';
import { keyOfSeed } from '../fixtures/signed-log.ts';
import { freePort } from '../fixtures/temp.ts';
import { untilUpgraded } from '../fixtures/test-node.ts';
import { until } from '../fixtures/wait-until.ts';

export interface Layout {
  /** The nodes besides `NODE`, which are never damaged. */
  readonly peers: readonly string[];
  readonly hasArchive: boolean;
  readonly evicts: boolean;
  readonly hasBackup: boolean;
}

const LONE: Layout = { peers: [], hasArchive: false, evicts: false, hasBackup: false };
const ARCHIVED: Layout = { ...LONE, hasArchive: true, hasBackup: true };

export const LAYOUTS = {
  'lone node': LONE,
  'node with archive': ARCHIVED,
  'one of three': { ...LONE, peers: ['peer1', 'peer2'] },
  eviction: { ...LONE, hasArchive: true, evicts: true },
  backup: ARCHIVED,
} as const satisfies Record<string, Layout>;

export type Place = keyof typeof LAYOUTS;

export interface Site extends Layout {
  readonly path: string;
  /** Members know each other's ports, so only one copy of a cluster can run at a time. */
  readonly ports: ReadonlyMap<string, number>;
}

export const NODE = 'node';
export const SEGMENT_LENGTH = 256;
export const ERASED = 300;
const BATCH = 60;
const TENANTS = ['acme', 'globex'];
/** Two sealed segments and an open one, between the tenant secret and the erasure. */
const EARLY = versionsFrom(1, 9 * BATCH);
const LATE = versionsFrom(EARLY.length + 2, 4);
/** The versions of the client events. */
export const VERSIONS = [...EARLY, ...LATE];
export const eventAt = (version: number): string => `event ${version}.`;
const tenantAt = (version: number): string => TENANTS[version % TENANTS.length]!;

/** Keys are fixed, so that a flipped bit in one has the same effect in every run. */
export function writeLogKey(path: string, generation: number) {
  const origin = `log/${generation}`;
  const logKeyPath = join(path, `log_key_${generation}.pem`);
  writeFileSync(logKeyPath, formatPrivateKey(keyOfSeed(generation)), { mode: 0o600 });
  return createLogSigner(origin, keyOfSeed(generation));
}

export function startNode(site: Site, name: string, generation: number, more: Partial<ServerOptions> = {}) {
  return startServer(
    serverOptions(join(site.path, name), {
      logKeyPath: join(site.path, `log_key_${generation}.pem`),
      origin: `log/${generation}`,
      nodeId: name,
      raft: { ...anyPort, address: { host: '127.0.0.1', port: site.ports.get(name) ?? 0 } },
      access: () => ({ keys: [singleKey(OPERATOR_KEY)] }),
      segmentLength: SEGMENT_LENGTH,
      handshakeTimeoutMs: 0,
      ...(site.hasArchive && { archive: { store: openDirectory(join(site.path, 'archive')), everyMs: 100 } }),
      ...(site.evicts && { cacheBytes: 0 }),
      ...more,
    }),
  );
}

export function manifestAt(location: string): Manifest | undefined {
  const file = join(location, 'manifest');
  return existsSync(file) ? parseManifest(readFileSync(file)) : undefined;
}

export function copyArchive({ path }: Site, to: string) {
  const locations = ['--from', join(path, 'archive'), '--to', join(path, to)];
  return runQed(['archive', 'copy', ...locations, '--trust', join(path, 'trust.txt')]);
}

export async function buildSite(path: string, layout: Layout): Promise<Site> {
  mkdirSync(join(path, NODE), { recursive: true });
  writeFileSync(join(path, NODE, 'node_key.pem'), formatPrivateKey(keyOfSeed(99)), { mode: 0o600 });
  writeFileSync(join(path, 'trust.txt'), `${writeLogKey(path, 1).vkey}\n`);
  const ports = new Map<string, number>();
  if (layout.peers.length > 0) for (const name of [NODE, ...layout.peers]) ports.set(name, await freePort());
  const site = { ...layout, path, ports };
  // Without the archive, whose objects would otherwise depend on timing.
  await fill({ ...site, hasArchive: false, evicts: false });
  await finish(site);
  if (layout.hasBackup) assert((await copyArchive(site, 'backup')).exitCode === 0, 'the first copy failed');
  return site;
}

async function fill(site: Site): Promise<void> {
  const first = await startNode(site, NODE, 1);
  const servers = [first];
  try {
    for (const name of site.peers) servers.push(await startNode(site, name, 1, joining(first)));
    await until('the nodes are ready', () => servers.every(isReady));
    for (let at = 0; at < EARLY.length; at += BATCH) await append(first, EARLY.slice(at, at + BATCH));
    const allHave = (pattern: RegExp, count: number): boolean =>
      [NODE, ...site.peers].every((name) => filesOf(site, name, pattern).length === count);
    await until('the segments are sealed', () => allHave(/-\d+\.entries/, 2) && allHave(/^\d+\.entries/, 1));
    await eraseEvents(first.node, { ranges: [[ERASED, ERASED]], reason: 'test', tenant: tenantAt(ERASED) });
    // A file for each segment, and one for the tombstone.
    await until('the payload is purged', () => allHave(/-\d+\.payloads/, 3) && !hasErasedPayload(site.path));
    await until('the columns are built', () => allHave(/^0+(256)?-\d+\.columns/, 2));
  } finally {
    await stopAll(servers);
  }
}

/** After a restart, the database has both a table and a log, and the WAL has records again. */
async function finish(site: Site): Promise<void> {
  const servers = await Promise.all([NODE, ...site.peers].map((name) => startNode(site, name, 1)));
  const manifest = () => manifestAt(join(site.path, 'archive'));
  try {
    await until('the nodes are ready', () => servers.every(isReady));
    await untilUpgraded(servers[0]!.node);
    // The first token creates token_keys.json.
    await issueViewerToken(servers[0]!);
    if (site.hasArchive) await until('there is a state snapshot', () => !!manifest()?.snapshots.length);
    if (site.evicts) await until('the segments are evicted', () => filesOf(site, NODE, /-/).length === 0);
    // Publish each event separately, which leaves the sequence of the manifest above its floor.
    for (const version of LATE) {
      await append(servers[0]!, [version]);
      await until('all nodes have it', () => servers.every(({ node }) => node.reader.version === version));
      if (site.hasArchive) await until('it is archived', () => manifest()?.size === version + 1);
    }
  } finally {
    await stopAll(servers);
  }
}

export async function append({ node }: Server, versions: readonly number[]): Promise<void> {
  const { events, eventDigests } = payloadRequest(versions.map(eventAt));
  const labels = versions.map((version) => [`user:${version % 5}`]);
  await node.writer.add({ key: undefined, events, eventDigests, labels, tenants: versions.map(tenantAt) });
}

export function issueViewerToken({ node }: Server): Promise<string> {
  const { name, digest } = singleKey(OPERATOR_KEY);
  return signToken(node, digest, { sub: name, exp: Math.floor(Date.now() / 1000) + 600 });
}

export async function stopAll(servers: Server[]): Promise<void> {
  await Promise.all(servers.splice(0).map((server) => server.close(0)));
}

export function hasErasedPayload(path: string): boolean {
  return filesContaining(path, encodeUtf8(eventAt(ERASED))).length > 0;
}

function filesOf({ path }: Site, name: string, pattern: RegExp): string[] {
  return segmentFiles(join(path, name), pattern);
}
