import { PUBLIC_ROUTES } from '../../src/server/api/public-routes.ts';
import { administrators, clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { createBoundKey } from '../../testutils/fixtures/bound-key.ts';
import { listenPublicly } from '../../testutils/fixtures/public-listener.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';

const REFUSAL = /public address.*does not accept erasures.*private address.*scopes erase and read/s;

it('says before the preview that the public address cannot erase, and its hint solves that', () =>
  withApi({ api: { access: administrators('admin'), publicRoutes: PUBLIC_ROUTES } }, async (api) => {
    const privateUrl = await api.app.listen({ host: '127.0.0.1', port: 0 });
    const publicUrl = `http://${await listenPublicly(api.app)}`;
    const admin = clientOf(api, { apiKey: 'admin' });
    const { version } = await admin.add('alice', { tenant: 'acme' });
    const bound = await createBoundKey(api, 'acme', ['erase', 'read']);
    const application = await admin.createApiKey('app', { scopes: ['application'] });
    const common = `--vkey ${api.node.identity.signer.vkey} --tenant acme --reason r`;
    async function erase(url: string, key: string, flags: string) {
      const { err, ...result } = await runQed(`erase -e ${url} -k ${key} ${common} ${flags}`.split(' '));
      return { ...result, err: err.replaceAll(/\s+/g, ' ') };
    }

    for (const key of [bound, application.key, 'admin']) {
      for (const flags of ['--query alice --yes', `--version ${version}`]) {
        const { exitCode, err, out } = await erase(publicUrl, key, flags);
        expect([exitCode === 0, out, err]).toEqual([false, '', expect.stringMatching(REFUSAL)]);
        expect(err).not.toContain('alice');
      }
    }
    // A preview alone needs no more than the public address serves.
    const preview = await erase(publicUrl, bound, '--query alice --dry-run');
    expect([preview.exitCode, preview.err]).toEqual([0, expect.stringMatching(REFUSAL)]);
    expect(preview.out).toContain('alice');
    const erased = await erase(privateUrl, bound, '--query alice --yes');
    expect([erased.exitCode, erased.err.includes('public address')]).toEqual([0, false]);
    expect(erased.out).toContain('Erased 1');
  }));
