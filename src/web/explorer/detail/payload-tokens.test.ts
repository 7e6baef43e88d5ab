// Payload formatting must not change what the payload says.
import { formatJson } from './payload-tokens.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';

it('indents like JSON.stringify', () => {
  const value = { a: [1, { 'b":': null }, [], {}], c: 'x\\", {y}' };
  expect(formatJson(JSON.stringify(value))).toBe(JSON.stringify(value, null, 2));
  for (const text of ['', 'alice pays', '{"a":', `"${'x'.repeat(70_000)}"`])
    expect(formatJson(text)).toBeUndefined();
});

it('preserves large numbers and duplicate keys', () => {
  expect(formatJson('{"a":12345678901234567890,"a":1.0}')).toBe(
    '{\n  "a": 12345678901234567890,\n  "a": 1.0\n}',
  );
});

it('reveals characters that reorder or hide text', () => {
  expect(revealControls('a\u202eb\r\n\té\r\b')).toBe('a\\u202eb\n\té\n\\u0008');
  expect(revealControls('\ufeffali\u200bce\u{e0041}')).toBe('\\ufeffali\\u200bce\\udb40\\udc41');
  expect(revealControls('👩\u200d💻')).toBe('👩\u200d💻');
});
