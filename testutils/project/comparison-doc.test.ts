// The "Better" columns of docs/design/comparison.md are written by hand. Each verdict must follow
// from the figures beside it.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './sources.ts';

const TABLE = /^\| \| qed \| (?<rival>\w+).* \| Better \|\n.*\n(?<body>(?:\|.*\n)+)/gm;
/** A factor has two significant digits, so rounding changes it by up to this share. */
const ROUNDING = 0.05;

function numbersIn(cell: string): number[] {
  return Array.from(cell.matchAll(/\d[\d,.]*/g), ([digits]) => Number(digits.replaceAll(',', '')));
}

/** Parses "747/s (669–836)", or a single reading such as "645 MB". */
function parseFigure(cell: string) {
  const [median = NaN, lowest = median, highest = median] = numbersIn(cell);
  return { median, lowest, highest, isRate: cell.includes('/s') };
}

const page = readFileSync(join(ROOT, 'docs', 'design', 'comparison.md'), 'utf8');
const rows = [...page.matchAll(TABLE)].flatMap(({ groups }) => {
  const { rival, body } = groups!;
  const lines = body!.trimEnd().split('\n');
  return lines.map((line) => {
    const [, name, ours, theirs, verdict] = line.split('|').map((cell) => cell.trim());
    return { rival, name, ours: parseFigure(ours!), theirs: parseFigure(theirs!), verdict: verdict! };
  });
});

it('finds the table of each system', () => {
  expect(new Set(rows.map(({ rival }) => rival))).toEqual(new Set(['immudb', 'PostgreSQL', 'etcd']));
});

it.each(rows)('$rival, $name: the verdict fits the figures', ({ rival, ours, theirs, verdict }) => {
  // Whatever is not a rate is a cost.
  const lead = ours.isRate ? ours.median / theirs.median : theirs.median / ours.median;
  const winner = lead > 1 ? 'qed' : rival;
  const overlaps = ours.lowest <= theirs.highest && theirs.lowest <= ours.highest;
  const [factor = NaN] = numbersIn(verdict);
  expect(verdict.replace(/[\d.]+/, 'N')).toBe(
    `${winner}, N times${overlaps ? ', but the runs overlap' : ''}`,
  );
  expect(Math.abs(factor / Math.max(lead, 1 / lead) - 1)).toBeLessThan(ROUNDING);
});
