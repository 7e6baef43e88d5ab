import { readFileSync } from 'node:fs';
import { administrators, clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

it('is PARTIAL under an unconfirmed tenant key, and moves no cursor', () =>
  withApi({ api: { access: administrators('admin') } }, (api) =>
    withTempDir(async (directory) => {
      const url = await api.app.listen({ host: '127.0.0.1', port: 0 });
      const search = (flags: string) => runQed(`search login -e ${url} ${flags}`.split(' '));
      const bound = `-k ${await createBoundKey(api, 'newco', ['read'])}`;
      await clientOf(api, { apiKey: 'admin' }).add('login', { tenant: 'acme' });
      const cursor = `${directory}/cursor`;
      for (const flags of [bound, `${bound} --quick`, `${bound} --cursor ${cursor}`]) {
        const { exitCode, err } = await search(flags);
        expect([exitCode, err]).toEqual([
          0,
          expect.stringMatching(/PARTIAL: .*0 matches.*no event confirms/s),
        ]);
      }
      expect(JSON.parse(readFileSync(cursor, 'utf8'))).toMatchObject({ next: 0 });
      expect((await search('-k admin --tenant newco')).err).toContain('Verify: OK: 0 matches');
    }),
  ));
