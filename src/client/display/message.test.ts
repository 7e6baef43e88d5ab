import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { evaluate } from '../../core/search/evaluate.ts';
import { SearchedEvent } from '../../core/search/event.ts';
import { parseQuery } from '../../core/search/parse.ts';
import { highlight as locate } from '../../core/search/display.ts';
import { excerpt, messageOf, pairOf } from './message.ts';

const highlight = (text: string, field?: string) => locate(parseQuery('*denied*'), text, field);

it('shows matches first, then the message, and no column again', () => {
  const event = { time: '1', ip: '::1', user: 'ann', message: 'hello', code: 'AccessDenied' };
  const fields = Object.entries(event).map(([name, value]) => ({ name, value }));
  expect(messageOf(fields, ['user'], highlight).map(({ name }) => name)).toEqual([
    'code',
    'message',
    'ip',
    'time',
  ]);
});

it('shows the metadata of actors and targets, which the standard columns omit', () => {
  const names = ['actor.id', 'actor.metadata.role', 'salt', 'targets.id', 'targets.metadata.size'];
  const fields = names.map((name) => ({ name, value: 'x' }));
  expect(
    messageOf(fields, ['actor.name', 'action', 'targets.name'], highlight).map(({ name }) => name),
  ).toEqual(['targets.metadata.size', 'actor.metadata.role']);
});

it('cuts long text around its first match', () => {
  const long = `${'a'.repeat(500)}Denied${'b'.repeat(500)}denied`;
  const show = (chars: number) =>
    excerpt(long, highlight(long), chars)
      .map(({ text, isMatch }) => (isMatch ? `[${text}]` : text))
      .join('');
  expect(show(30)).toMatch(/^…a{16}\[Denied\]b{8}…$/);
  expect(show(Infinity)).toMatch(/^a{500}\[Denied\]b{500}\[denied\]$/);
});

it.each([
  ['user.name', 'ann', 'user.name=ann'],
  ['why', 'was denied', 'why="was [denied]"'],
  ['a b', '', '"a b"=""'],
  ['path', 'C:\\*', String.raw`path="C:\\\*"`],
  ['arn', 'arn:aws:iam::1:user/ann', 'arn=*user/ann'],
  ['text', '\r\nIt exited.\r\nID: 4', 'text:"*It exited.*"'],
  ['text', 'Logon\r\n\twas denied', 'text:"*was [denied]"'],
  ['text', `${'a'.repeat(39)}😀`, `text=${'a'.repeat(39)}*`],
])('shows %s with %j as the term %s, which finds its event', (name, value, marked) => {
  const { key, pieces } = pairOf({ name, value }, highlight(value, name), 40);
  expect(key + pieces.map(({ text, isMatch }) => (isMatch ? `[${text}]` : text)).join('')).toBe(marked);
  const payload = encodeUtf8(JSON.stringify({ [name]: value }));
  const event = new SearchedEvent(
    { kind: 0, time: 0, payload, labels: [], decodedHeader: undefined },
    { rules: [], current: [], digestOf: undefined },
  );
  expect(evaluate(parseQuery(key + pieces.map(({ text }) => text).join('')), event)).toBe(true);
});
