// Three complete servers in one process publish together. A client accepts a checkpoint that two of
// them have cosigned, but not one with a single cosignature.
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { openCosignatures } from '../../../core/crypto/checkpoint.ts';
import { thresholdPolicy } from '../../../core/crypto/policy.ts';
import { parseVkey } from '../../../core/crypto/vkey.ts';
import { parseSignedSnapshot } from '../../../core/protocol/proofs/proof.ts';
import { checkSignedSnapshot } from '../../../core/protocol/proofs/verify.ts';
import { nativeVerify } from '../../../core/crypto/ed25519-node.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { type Server } from '../../api/server.ts';
import {
  isReady,
  joining,
  OPERATOR_KEY,
  withTestCluster,
  type TestCluster,
} from '../../../../testutils/fixtures/servers.ts';

function withThree(work: (servers: Server[], cluster: TestCluster) => Promise<void>): Promise<void> {
  return withTestCluster(async (cluster) => {
    const { start } = cluster;
    const servers = [await start('a')];
    for (const name of ['b', 'c']) servers.push(await start(name, joining(...servers)));
    await until('all are voters', () =>
      servers.every(
        (server) =>
          server.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3 && isReady(server),
      ),
    );
    await work(servers, cluster);
  });
}

async function add(server: Server, event: string): Promise<void> {
  const headers = { 'api-key': OPERATOR_KEY, 'content-type': 'application/json' };
  const body = JSON.stringify({ event });
  const response = await fetch(`http://${server.addresses.httpAddr}/events`, {
    method: 'POST',
    headers,
    body,
  });
  expect(response.status).toBe(201);
}

async function fetchText(server: Server, path: string): Promise<string> {
  return (await fetch(`http://${server.addresses.httpAddr}${path}`)).text();
}

it('publishes and serves three cosignatures despite latency, or two while a node is down', () =>
  withThree(async (servers, { start, stop }) => {
    const [a, b, c] = servers as [Server, Server, Server];
    const verifiers = servers.map(({ node }) => node.identity.cosigner.verifier);
    const log = parseVkey(a.node.identity.signer.vkey);
    const cosignersOf = (note: string): string[] =>
      openCosignatures(note, verifiers, nativeVerify)
        .map(({ name }) => name.slice(-1))
        .sort();
    const latestCheckpoint = async (server: Server): Promise<string> =>
      parseSignedSnapshot(JSON.parse(await fetchText(server, '/snapshots/latest'))).checkpoint;

    let newest = '';
    let size = 0;
    async function publishNext(): Promise<string[]> {
      await add(a, `event ${(size += 1)}`);
      await until('the event is published', async () =>
        (newest = await fetchText(a, '/checkpoint')).startsWith(`log\n${size}\n`),
      );
      return cosignersOf(newest);
    }
    for (const { node } of servers)
      for (const nodeId of ['a', 'b', 'c']) node.cluster.admin.setFault(nodeId, { delayMs: 120 });
    for (let count = 0; count < 3; count++) expect(await publishNext()).toEqual(['a', 'b', 'c']);
    const listPath = `/snapshots?from=${size - 1}`;
    // There is no gossip here, so followers learn about it from the leader.
    for (const follower of [b, c]) {
      await until('a follower serves it too', async () => {
        const shown = await fetchText(follower, '/checkpoint');
        return shown.startsWith(newest.split('\n\n')[0]!) && cosignersOf(shown).length === 3;
      });
      expect(await fetchText(follower, listPath)).toContain(`"version":${size - 1}`);
    }
    const list = async () => JSON.parse(await fetchText(a, listPath)) as { snapshots: unknown[] };
    await until('it is listed', async () => (await list()).snapshots.length > 0);
    const published = parseSignedSnapshot((await list()).snapshots.at(-1));
    const primitives = { hash: nativeHash, verify: nativeVerify };
    const vouched = checkSignedSnapshot(
      published,
      { log, policy: thresholdPolicy(verifiers, 3) },
      primitives,
    );
    expect(vouched.quorumTime).toBeGreaterThan(Date.now() / 1000 - 60);

    await stop(c);
    expect(await publishNext()).toEqual(['a', 'b']);
    const now = parseSignedSnapshot(JSON.parse(await fetchText(a, '/snapshots/latest')));
    const check = (count: number) =>
      codeOfPromise(
        Promise.resolve().then(() =>
          checkSignedSnapshot(now, { log, policy: thresholdPolicy(verifiers, count) }, primitives),
        ),
      );
    expect(await check(2)).toBe('accepted');
    expect(await check(3)).toBe('cosignatures-missing');
    // A node signs only what it has applied itself. The followers have the same root.
    expect(b.node.reader.signed(now.snapshot.version).signedSnapshot.snapshot).toEqual(now.snapshot);

    await start('c');
    await until(
      'it has cosigned what it missed',
      async () => cosignersOf(await latestCheckpoint(a)).length === 3,
    );
    expect(await publishNext()).toEqual(['a', 'b', 'c']);
  }));
