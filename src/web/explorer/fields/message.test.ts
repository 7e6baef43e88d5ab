import { readQuery } from '../query-text.ts';
import { excerpt, messageOf } from './message.ts';

const { highlight } = readQuery('denied');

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

it('cuts long text around its first match', () => {
  const long = `${'a'.repeat(500)}Denied${'b'.repeat(500)}denied`;
  const show = (chars: number) =>
    excerpt(long, highlight(long), chars)
      .map(({ text, isMatch }) => (isMatch ? `[${text}]` : text))
      .join('');
  expect(show(30)).toMatch(/^…a{16}\[Denied\]b{8}…$/);
  expect(show(Infinity)).toMatch(/^a{500}\[Denied\]b{500}\[denied\]$/);
});
