import { readUrls } from './flags.ts';

it.each([
  ['log:8800', 'http://log:8800'],
  ['https://log/qed/', 'https://log/qed'],
  ['/ip4/127.0.0.1/tcp/8800', 'http://127.0.0.1:8800'],
  ['/ip6/::1/tcp/8800/http', 'http://[::1]:8800'],
  ['/dns4/log.example/tcp/443/tls/http', 'https://log.example:443'],
])('parses the URL %s', (text, url) => {
  expect(readUrls(text, '--to')).toEqual([url]);
});

it.each([
  '/ip4/127.0.0.1/udp/8800',
  '/ip4/127.0.0.1/tcp/88000',
  '/var/run/qed',
  'http:///log',
  'http:/log:8800',
  'http//log:8800',
  'http://a:1/ http://b:1',
  'ftp://log',
])('rejects the URL %s', (text) => {
  expect(() => readUrls(text, '--to')).toThrow(
    expect.objectContaining({ code: 'option-malformed' }) as Error,
  );
});
