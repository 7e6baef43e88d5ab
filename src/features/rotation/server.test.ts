// A verifying client uses a three-server cluster while an operator rotates the key.
import { addRotate } from '../../../cmd/rotate.ts';
import { runCommand } from '../../../testutils/fixtures/run-client.ts';
import { joining, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { createClient, type Client } from '../../client/client.ts';
import { formatVkey } from '../../crypto/vkey.ts';

const KEY = 'key-of-the-operator';

interface Work {
  isOver: boolean;
  readonly added: string[];
}

/** Appends events, and verifies membership and consistency proofs. */
async function workWith(client: Client, work: Work): Promise<void> {
  let last = 0;
  while (!work.isOver) {
    const event = `event ${work.added.length}`;
    expect((await client.add(event)).verified).toBe(true);
    work.added.push(event);
    const { exists } = await client.membership(work.added[Math.floor(work.added.length / 2)]!);
    expect(exists).toBe(true);
    const { version } = (await client.snapshot()).snapshot;
    if (version > last) expect((await client.incremental(last, version)).verified).toBe(true);
    last = version;
  }
}

it('keeps a verifying client working across two rotations', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a');
    const b = await start('b', joining(a));
    const c = await start('c', joining(a, b));
    await until(
      'all are voters',
      () => a.node.cluster.members().filter(({ isVoter }) => isVoter).length === 3,
    );
    const client = createClient({
      endpoints: [a, b, c].map(({ addresses }) => `http://${addresses.httpAddr ?? ''}`),
      trust: a.node.identity.signer.vkey,
      apiKey: KEY,
      discover: false,
    });
    const work: Work = { isOver: false, added: [] };
    const working = workWith(client, work);
    try {
      await until('an event is appended', () => work.added.length > 0);
      for (const { server, flags } of [
        { server: b, flags: [] },
        { server: c, flags: ['--stolen'] },
      ]) {
        const args = ['rotate', '--mgmt-endpoint', server.addresses.mgmtAddr ?? '', '-k', KEY, ...flags];
        const rotate = async () => Object.values(await runCommand(addRotate, args)).join('');
        expect(await runCommand(addRotate, args)).toMatchObject({
          exitCode: 2,
          out: expect.stringContaining('Run the same command again') as unknown,
        });
        expect(await rotate()).toContain('The log has a new key');
        const { vkey } = server.node.identity.signer;
        await until('the client has followed', () => formatVkey(client.trust!.log) === vkey);
      }
    } finally {
      work.isOver = true;
      await working;
    }
    expect((await client.memberships(work.added)).events).not.toContain(null);
    expect(client.trust?.log.earlier).toHaveLength(2);
  }));
