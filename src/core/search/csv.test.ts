import { parseCsvRow } from '../../../testutils/reference/csv.ts';
import { formatCsvRow } from './csv.ts';

it('quotes every string and leaves ordinary text unchanged', () => {
  expect(formatCsvRow([1, 'a-b; c=d', '', undefined, '{"a":[1,-2]}'])).toBe(
    '1,"a-b; c=d","",,"{""a"":[1,-2]}"\r\n',
  );
});

it('escapes formulas after any delimiter, and restores the value when parsing', () => {
  const alphabet = ['', 'a', ' ', ',', ';', '\t', '\r', '\n', '"', "'", '=', '+', '-', '@'];
  const pairs = alphabet.flatMap((first) => alphabet.map((second) => first + second));
  const values = pairs.flatMap((first) => pairs.map((second) => first + second));
  const hasFormula = (row: string) => row.split(/[;\t\r\n]/).some((cell) => /^[ "]*[=+\-@]/.test(cell));
  expect(values.filter((value) => hasFormula(formatCsvRow([value])))).toEqual([]);
  expect(values.filter((value) => parseCsvRow(formatCsvRow([value]))?.[0] !== value)).toEqual([]);
});
