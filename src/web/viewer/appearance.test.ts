import { parseAppearance, readAppearance } from './appearance.ts';

it.each(['red', '#12345', '#ffffff00', 'transparent', '123456;display:none', 'url(//evil.example)'])(
  'ignores the style %s',
  (value) => {
    expect(parseAppearance({ accent: value, background: value, theme: value })).toEqual(parseAppearance({}));
  },
);

it('changes an accent only for the theme in which it is unreadable', () => {
  const accentOf = (hex: string) => parseAppearance({ accent: `#${hex}` }).style['--accent'];
  expect(accentOf('FFFF00')).toMatch(/^light-dark\(#6.6.00, #ffff00\)$/);
  expect(accentOf('000000')).toMatch(/^light-dark\(#000000, #9.9.9.\)$/);
});

it.each([
  ['#F4F1EA', '#f4f1ea', ''],
  ['#101418', '', '#101418'],
  ['#808080', '', ''],
  ['#dddddd', '', ''],
  ['#b3261e', '', ''],
])('uses the background %s only in a theme whose text it keeps readable', (background, light, dark) => {
  expect(parseAppearance({ background }).style).toMatchObject({
    '--light-ground': light,
    '--dark-ground': dark,
  });
});

it("derives dark panels from the host's background", () => {
  expect(parseAppearance({ background: '#1a1033' }).style['--dark-raised']).toContain('#1a1033');
  expect(parseAppearance({ background: '#f4f1ea' }).style['--dark-raised']).toBe('');
});

it('bounds the title and reveals its control characters', () => {
  expect(parseAppearance({ title: `\u202e${'x'.repeat(500)}` }).title).toBe(`\\u202e${'x'.repeat(79)}`);
  expect(parseAppearance({ title: ' ' }).title).toBeUndefined();
});

it('reads only the text of known fields', () => {
  const given: Record<string, unknown> = { title: 7, theme: '', accent: null, token: 't' };
  expect(readAppearance((name) => given[name])).toEqual({ theme: '' });
});
