import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { API_KEY, withTestServer, type TestServer } from '../../testutils/fixtures/test-server.ts';

function commandsOf({ url, vkey, directory }: TestServer) {
  return async (line: string, key = API_KEY, exitCode = 0): Promise<string> => {
    const result = await runQed([...line.split(' '), '-e', url, '--vkey', vkey, '-k', key], {
      configHome: directory,
    });
    expect([line, result.exitCode === exitCode ? exitCode : result]).toEqual([line, exitCode]);
    return result.out.trim();
  };
}

it('creates, rotates, lists and revokes keys', () =>
  withTestServer(async (server) => {
    const qed = commandsOf(server);
    await qed('key create x --scope root', API_KEY, 64);
    expect(JSON.parse(await qed('key create backend --scope append --json'))).toMatchObject({
      name: 'backend',
      tenant: null,
      version: 0,
    });
    const old = await qed('key create app --tenant acme --scope read');
    await qed('key rotate app --tenant globex', API_KEY, 2);
    const key = await qed('key rotate app');
    expect(key.split('~').slice(1)).toEqual(old.split('~').slice(1));
    await qed('add first --tenant acme');
    await qed('search --count', old, 2);
    expect(await qed('search --count', key)).toBe('1');
    await qed('key revoke backend');
    await qed('key confirm');
    expect(await qed('key list')).toMatch(/app +read +acme +active +never\nbackend +append +- +revoked/);
  }));

it('lists, audits and warns about the expiry of a key, until it is renewed', () =>
  withTestServer(async (server) => {
    const qed = commandsOf(server);
    const status = async () =>
      (await runQed(['status', '-e', server.url, '-k', API_KEY], { configHome: server.directory })).out;
    await qed('key create app --scope read --ttl soon', API_KEY, 64);
    const created = await qed('key create app --scope read --ttl 13d --json');
    const { expiresAt } = JSON.parse(created) as { expiresAt: number };
    expect((expiresAt - Date.now()) / 86_400_000).toBeCloseTo(13);
    const time = new Date(expiresAt).toISOString();
    expect(await qed('key list')).toContain(time);
    expect(await status()).toContain(`the API key app is not valid after ${time}`);
    await qed('key rotate app --ttl 15d');
    expect(await status()).not.toContain('expires');
    const audit = await runQed(['audit', server.url, '--vkey', server.vkey, '-k', API_KEY, '--json'], {
      configHome: server.directory,
    });
    expect(audit.out + audit.err).toContain(`It expires at ${time}`);
    expect(audit.exitCode).toBe(0);
  }));

it('reads and exports only the tenant of a bound key or token', () =>
  withTestServer(async (server) => {
    const qed = commandsOf(server);
    const key = await qed('key create app --tenant acme --scope append,read');
    await qed('client add --event acme-1 --label a --label b', key);
    await qed('client add --event acme-2 --label a', key);
    await qed('client add --event globex-1 --label a --tenant globex');
    const events = async (line: string, credential: string) =>
      (await qed(line, credential)).match(/(?:acme|globex)-\d/g);
    const file = join(server.directory, 'export');
    const token = await qed('token create', key);
    expect(await qed('client membership --event acme-1', key)).toContain('Exists: true');
    await qed('client membership --event acme-1', token, 2);
    for (const credential of [key, token]) {
      expect(await events('search --order asc', credential)).toEqual(['acme-1', 'acme-2']);
      expect(await events('search -n 1', credential)).toEqual(['acme-2']);
      expect(await qed('search label:a label:b --count', credential)).toBe('1');
      await qed('client get', credential);
      await qed('retention show', credential);
      rmSync(file, { force: true });
      await qed(`search --save ${file}`, credential);
      expect(await qed(`verify ${file} --json`, credential)).toContain('acme\\", by the given tenant key');
    }
    await qed(`client verify ${file} --tenant globex`, API_KEY, 1);
    rmSync(file);
    await qed(`search label:none --save ${file}`, key);
    await qed(`client verify ${file}`, key);
    await qed(`client verify ${file}`, API_KEY, 2);
    expect(await events('search', await qed('token create --label b', key))).toEqual(['acme-1']);
  }));
