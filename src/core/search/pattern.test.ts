import { compilePattern, fits } from './pattern.ts';

it.each([
  [
    'ann',
    "user:ann user=ann /home/ann/ Ann. ann's 'ann' @ann 用户ann登录",
    "ann-marie ann.smith ann__2 _ann o'ann ann@ex.com",
  ],
  ['ann@ex.com', '<ann@ex.com> mailto:ann@ex.com.', 'jo.ann@ex.com jo+ann@ex.com ann@ex.com.au'],
  ['@ex.com', '@ex.com', 'ann@ex.com'],
  ['*@ex.com', 'jo.ann@ex.com', 'ann@ex.com.au'],
  ['10.0.0.1', '10.0.0.1:22 ::ffff:10.0.0.1 10.0.0.1/32', '10.0.0.12 10.0.0.1.5'],
  ['2001:db8::1', 'src:2001:db8::1 [2001:db8::1]:22 2001:db8::1:', '2001:db8::1:5 a:2001:db8::1'],
  ['::1', '[::1]', 'fe80::1 ::1:5'],
  ['42', 'id:42', '4.42 12:42:00 2026-01-01T12:42:00Z 2026-01-01T12:00:42.5Z'],
  ['علي', '(علي)', 'عليا'],
])('finds the identifier %s in %s, but not in %s', (word, whole, longer) => {
  const pattern = compilePattern(word.split('*'), 'identifier');
  expect(`${whole} ${longer}`.split(' ').filter((text) => fits(pattern, text))).toEqual(whole.split(' '));
});
