// A server that requires an external witness, tested over HTTP under steady load with an untrusted
// gossip peer.
import { generateKeyPairSync } from 'node:crypto';
import { join } from 'node:path';
import { witness } from '../../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { parseSignedSnapshot, type SignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { openCheckpoint, parseCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { checkPolicy, parsePolicy } from '../../../core/crypto/policy.ts';
import { openGossip } from '../../gossip/open.ts';
import { formatLine, snapshotTopic } from '../../gossip/snapshots.ts';
import { emptyRoot } from '../../../core/trees/history/merkle.ts';
import { singleKey } from '../../http-toolkit/auth.ts';
import { startServer, type Server } from '../../api/server.ts';
import { type Post } from './witness-client.ts';
import { anyPort, serverOptions } from '../../../../testutils/fixtures/servers.ts';

const KEY = 'key-of-the-operator';
const cosigner = witness(31);
const policy = parsePolicy(`witness W ${cosigner.vkey} http://w.example\nquorum W\n`);

async function withServer(post: Post, work: (server: Server) => Promise<void>): Promise<void> {
  await withTempDir(async (path) => {
    const server = await startServer(
      serverOptions(join(path, 'node'), {
        gossip: { ...anyPort, join: [] },
        publishIntervalMs: 250,
        witnesses: { policy, isOpen: false, everyMs: 250, post },
        access: () => ({ keys: [singleKey(KEY)] }),
      }),
    );
    try {
      await work(server);
    } finally {
      await server.close(0);
    }
  });
}

async function get(server: Server, path: string): Promise<string> {
  const response = await fetch(`http://${server.addresses.httpAddr}${path}`);
  return response.ok ? response.text() : `${response.status}`;
}

async function add(server: Server, event: string): Promise<void> {
  const headers = { 'api-key': KEY, 'content-type': 'application/json' };
  const body = JSON.stringify({ event });
  const response = await fetch(`http://${server.addresses.httpAddr}/events`, {
    method: 'POST',
    headers,
    body,
  });
  expect(response.status).toBe(201);
}

/** A peer without keys that relays each snapshot to gossip as soon as the API serves it. */
async function untrustedRelay(
  server: Server,
): Promise<{ relay: () => Promise<number>; close: () => Promise<void> }> {
  const topic = snapshotTopic(server.node.identity.signer.verifier);
  const { privateKey } = generateKeyPairSync('ed25519');
  const gossip = await openGossip({ ...anyPort, privateKey, host: '127.0.0.1', port: 0 });
  gossip.subscribe(topic, { validate: () => 'accept', receive: () => undefined });
  await gossip.dial(server.addresses.gossipAddr!);
  const latest = async (): Promise<SignedSnapshot> =>
    parseSignedSnapshot(JSON.parse(await get(server, '/snapshots/latest')));
  const relay = async (): Promise<number> => gossip.publish(topic, encodeUtf8(formatLine(await latest())));
  await add(server, 'the first');
  await until('the relay is connected', async () => (await relay()) > 0);
  return { relay, close: () => gossip.close() };
}

it('serves only recent, quorum-cosigned checkpoints under load, regardless of gossip', async () => {
  const log = (server: Server) => server.node.identity.signer.verifier;
  let isUp = true;
  await withServer(
    (_url, body) => {
      if (!isUp) return Promise.reject(new Error('down'));
      const { text } = parseNote(decodeUtf8(body)!.replace(/^.*?\n\n/s, ''));
      const line = cosigner.cosign(parseCheckpoint(text), Math.floor(Date.now() / 1000));
      return Promise.resolve({ status: 200, bytes: encodeUtf8(line) });
    },
    async (server) => {
      // The log must query the witness before signing.
      await until('the log signs', () => server.node.health.status().isReady);
      isUp = false;
      const empty = openCheckpoint(await get(server, '/checkpoint'), log(server));
      expect(empty).toMatchObject({ size: 0, root: emptyRoot(nativeHash) });

      const { relay, close } = await untrustedRelay(server);
      expect(await get(server, '/checkpoint')).toBe('503');
      expect(await get(server, '/snapshots')).toBe('{"snapshots":[]}');
      isUp = true;
      await until('the first is published', async () => (await get(server, '/checkpoint')) !== '503');
      const sizes = new Set<number>();
      let count = 0;
      await until('three more are published', async () => {
        // Several batches per round, so that appends outpace publications on a busy machine too.
        for (let batch = 0; batch < 4; batch++) await add(server, `event ${(count += 1)}`);
        await relay();
        const note = await get(server, '/checkpoint');
        checkPolicy(note, policy);
        return sizes.add(openCheckpoint(note, log(server)).size).size > 3;
      });
      const { snapshots } = JSON.parse(await get(server, '/snapshots')) as { snapshots: unknown[] };
      expect(snapshots.length).toBeLessThan(count);
      for (const one of snapshots) checkPolicy(parseSignedSnapshot(one).checkpoint, policy);
      await close();
    },
  );
});
