import { createProxySelector, type Environment } from './proxy-settings.ts';

const select = (env: Environment, url: string) => createProxySelector(env)(new URL(url));

test.each<[Environment, string, string | undefined]>([
  [{}, 'https://a.test', undefined],
  [{ HTTPS_PROXY: 'p:3128' }, 'https://a.test', 'http://p:3128'],
  [{ HTTPS_PROXY: 'p:3128' }, 'http://a.test', undefined],
  [{ HTTP_PROXY: 'p:3128' }, 'https://a.test', undefined],
  [{ HTTP_PROXY: 'https://p/' }, 'http://a.test', 'https://p'],
  [{ https_proxy: 'lower', HTTPS_PROXY: 'upper' }, 'https://a.test', 'http://lower'],
  [{ https_proxy: '', HTTPS_PROXY: 'upper' }, 'https://a.test', 'http://upper'],
  [{ https_proxy: 'p', no_proxy: 'a.test' }, 'https://a.test', undefined],
])('with %j, %s uses %s', (env, url, origin) => expect(select(env, url)?.origin).toBe(origin));

test.each([
  [
    '',
    'localhost:1 a.localhost 127.8.0.1 [::1] 0.0.0.0 169.254.169.254 [fd00:ec2::254]',
    'a.test a.test. [2001:db8::1]',
  ],
  ['*', 'a.test 10.0.0.1', ''],
  ['b.test, A.test', 'a.test x.a.test a.test. b.test:8', 'xa.test a.test.org'],
  ['.a.test,*.b.test', 'x.a.test a.test x.b.test', 'c.test'],
  ['a.test:443,10.0.0.1:8,[fd01::1]:8', 'a.test 10.0.0.1:8 [fd01::1]:8', 'a.test:8 10.0.0.1 [fd01::1]'],
  ['10.0.0.0/8,fd01::/16,fd02::1', '10.1.2.3 [fd01::5] [fd02::1]', '11.0.0.1 [fd02::2]'],
  ['0.1,10.0.0.0/99', '', '10.0.0.1'],
])('NO_PROXY=%j exempts %s, but not %s', (NO_PROXY, direct, proxied) => {
  const hostsOf = (list: string) => list.split(' ').filter(Boolean);
  const isProxied = (host: string) => select({ HTTPS_PROXY: 'p', NO_PROXY }, `https://${host}`) !== undefined;
  expect(hostsOf(`${direct} ${proxied}`).filter(isProxied)).toEqual(hostsOf(proxied));
});

test('keeps credentials out of the origin', () => {
  expect(select({ HTTP_PROXY: 'http://me:a%40b@p:1' }, 'http://a.test')).toEqual({
    origin: 'http://p:1',
    headers: { 'proxy-authorization': `Basic ${btoa('me:a@b')}` },
  });
});

test.each(['socks5://me:secret@p', 'http://me:secret@', 'http://me:1/secret@p', 'http://me:secret%@p'])(
  'rejects %s without repeating it, and only if it applies',
  (HTTPS_PROXY) => {
    expect(() => select({ HTTPS_PROXY }, 'https://a.test')).toThrow(
      /^HTTPS_PROXY is not the URL of an HTTP proxy$/,
    );
    expect(select({ HTTPS_PROXY }, 'https://localhost')).toBeUndefined();
  },
);
