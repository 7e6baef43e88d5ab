import { parseAppearance } from './appearance.ts';

it.each(['red', '#12345', '123456;display:none', 'url(//evil.example)'])('ignores the style %s', (value) => {
  const fragment = new URLSearchParams({ accent: value, theme: value }).toString();
  expect(parseAppearance(fragment)).toEqual(parseAppearance(''));
});

it('changes an accent only for the theme in which it is unreadable', () => {
  const accentOf = (hex: string) => parseAppearance(`#accent=%23${hex}`).style['--accent'];
  expect(accentOf('FFFF00')).toMatch(/^light-dark\(#6.6.00, #ffff00\)$/);
  expect(accentOf('000000')).toMatch(/^light-dark\(#000000, #9.9.9.\)$/);
});

it('bounds the title and reveals its control characters', () => {
  expect(parseAppearance(`title=\u202e${'x'.repeat(500)}`).title).toBe(`\\u202e${'x'.repeat(79)}`);
});
