import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { readOidc, type OidcFlags } from './oidc-flags.ts';

const ALL = { 'oidc-issuer': 'https://issuer.test', 'oidc-audience': 'qed', 'oidc-group': ['auditors'] };
const read = (flags: OidcFlags, keys = [singleKey('key')]) => readOidc(flags, { keys }, silent);

it('is off without flags', async () => expect(await read({})).toBeUndefined());

it.each(['https://issuer.test/a/', 'http://localhost:1'])('accepts %s without contacting it', async (url) =>
  expect(await read({ ...ALL, 'oidc-issuer': url })).toBeDefined(),
);

it.each<[OidcFlags, string]>([
  [{ 'oidc-issuer': undefined }, 'needs all of'],
  [{ 'oidc-audience': '' }, 'needs all of'],
  [{ 'oidc-group': undefined }, 'needs all of'],
  [{ 'oidc-group': [''] }, 'needs all of'],
  [{ 'oidc-issuer': 'http://issuer.test' }, 'not an https://'],
  [{ 'oidc-issuer': 'issuer.test' }, 'not an https://'],
  [{ 'oidc-issuer': 'https://a:b@issuer.test' }, 'without credentials'],
])('rejects %j', (change, message) => expect(read({ ...ALL, ...change })).rejects.toThrow(message));

it('needs a key that can write', () => expect(read(ALL, [])).rejects.toThrow('needs an API key too'));
