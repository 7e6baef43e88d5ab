import { hash } from 'node:crypto';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readApiKeys } from '../../src/server/http-toolkit/auth.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';

const generate = (file: string, name: string, scopes: string) =>
  runQed(['generate', 'api-key', name, '--scope', scopes, '-o', file]);

it('prints each API key, and adds its hash to a private file, even after an unfinished line', () =>
  withTempDir(async (directory) => {
    const file = join(directory, 'api_keys');
    const first = await generate(file, 'shop', 'append,read');
    writeFileSync(file, '# no newline', { flag: 'a' });
    const second = await generate(file, 'auditor', 'read');
    expect(
      readApiKeys(file).map(({ scopes, digest }) => [scopes, Buffer.from(digest).toString('hex')]),
    ).toEqual([
      [['append', 'read'], hash('sha256', first.out.trim())],
      [['read'], hash('sha256', second.out.trim())],
    ]);
    expect(statSync(file).mode & 0o777).toBe(0o600);
  }));

it("marks an application's key, so that clients recognise it", () =>
  withTempDir(async (directory) => {
    const file = join(directory, 'api_keys');
    const key = (await generate(file, 'shop', 'application')).out.trim();
    expect(key).toMatch(/^qed_application-[\w-]{31}$/);
    expect(readFileSync(file, 'utf8')).toBe(`shop application ${hash('sha256', key)}\n`);
  }));

it.each([
  ['api_keys', 'shop', 'read', 'already has an API key named shop'],
  ['api_keys', 'a b', 'read', 'a name must have'],
  ['api_keys', 'other', 'write', 'a scope is not one of'],
  ['api_keys', 'other', 'application,read', 'cannot be combined'],
  ['missing/api_keys', 'other', 'read', 'cannot write to'],
])('changes nothing for %s, the name %s and the scope %s', (target, name, scopes, message) =>
  withTempDir(async (directory) => {
    const file = join(directory, 'api_keys');
    await generate(file, 'shop', 'append');
    const before = readFileSync(file, 'utf8');
    const { out, err } = await generate(join(directory, target), name, scopes);
    expect(err).toContain(message);
    expect([out, readFileSync(file, 'utf8')]).toEqual(['', before]);
  }),
);
