import { join } from 'node:path';
import { runClient } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';

it("finds the displayed digest of a tenant's event, but only in that tenant", () =>
  withTestServer(async ({ url, vkey, directory }) => {
    async function run(...args: string[]): Promise<{ eventDigest: string; exists?: boolean }> {
      const ran = await runClient([...args, '--json', '-e', url, '--vkey', vkey, '-k', API_KEY]);
      expect(ran).toMatchObject({ exitCode: 0 });
      return JSON.parse(ran.out) as { eventDigest: string };
    }
    const { eventDigest: plain } = await run('add', '--event', 'public');
    const { eventDigest: blinded } = await run('add', '--event', 'paid', '--tenant', 'acme');
    for (const command of ['membership', 'series'])
      for (const [digest, tenant, exists] of [
        [blinded, 'acme', true],
        [blinded, 'globex', false],
        [plain, 'acme', false],
      ] as const)
        expect(await run(command, '--digest', digest, '--tenant', tenant)).toMatchObject({ exists });

    const [file, query] = [join(directory, 'proof.json'), ['--digest', blinded, '--tenant', 'acme']];
    await run('membership', ...query, '--save', file);
    await run('verify', file, '--digest', blinded);
    const key = ['--tenant-key', '0'.repeat(32), '--vkey', vkey];
    expect((await runClient(['verify', file, ...query, ...key])).exitCode).toBe(2);
  }));
