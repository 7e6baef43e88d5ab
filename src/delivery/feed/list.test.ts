import { FEEDS_MAX, parseList } from './list.ts';

const ENTRY = { name: 'a', tenant: 'acme', url: 'https://siem.example', start: 'now' };
const parse = (...feeds: unknown[]) => parseList(Buffer.from(JSON.stringify({ feeds })));

it.each([
  [{ tenant: undefined }, '"tenant" must be'],
  [{ tenant: '' }, '"tenant" must be'],
  [{ tenant: null }, '"tenant" must be'],
  [{ name: '../b' }, '"name" must be'],
  [{ url: 'file:///secret' }, 'not an HTTP'],
  [{ querry: 'secret' }, 'no members but'],
  [{ query: '(a' }, 'query'],
  [{ format: 'csv' }, '"format" must be'],
  [{ start: undefined }, '"start" must be'],
  [{ start: null }, '"start" must be'],
  [{ start: '1h' }, '"start" must be'],
  [{ headers: { a: 'secret\r\nb: c' } }, 'header 1'],
  [{ headers: { 'Bearer secret': '' } }, 'header 1'],
  [{ headers: { Host: 'secret' } }, 'cannot set'],
  [{ headers: { 'Proxy-Authorization': 'secret' } }, 'cannot set'],
  [{ headers: { 'Content-Length': '1' } }, 'cannot set'],
  [{ headers: { a: 'secret'.repeat(3_000) } }, 'exceed'],
])('rejects only the bad entry (%#)', (change, problem) => {
  const { valid, invalid } = parse({ ...ENTRY, name: 'b', ...change }, { ...ENTRY, query: null });
  expect(valid).toMatchObject([{ name: 'a' }]);
  expect(invalid[0]!.problem).toContain(problem);
  expect(JSON.stringify(invalid)).not.toMatch(/secret(?!AccessKey)/);
});

it('accepts a URL and a token that were pasted with white space around them', () => {
  const { valid } = parse({ ...ENTRY, url: ` ${ENTRY.url}\n`, headers: { a: 'token\r\n' } });
  expect(valid).toMatchObject([{ destination: { url: ENTRY.url, headers: { a: 'token' } } }]);
});

it('says that the value of a header is at fault', () => {
  expect(parse({ ...ENTRY, headers: { a: 'token…' } }).invalid[0]!.problem).toContain(
    'the value of header 1',
  );
});

it('runs no entry whose name is repeated or missing', () => {
  expect(parse(ENTRY, ENTRY, ENTRY, null)).toMatchObject({
    valid: [],
    invalid: [{ name: 'a' }, { name: '#4', id: undefined }],
  });
});

it('rejects anything but a whole list of bounded length', () => {
  for (const text of ['', '{}', '[]', '{"feeds":[{"tenant":"acme"'])
    expect(() => parseList(Buffer.from(text))).toThrow('not JSON');
  expect(() => parse(...Array<null>(FEEDS_MAX + 1))).toThrow('more than');
});
