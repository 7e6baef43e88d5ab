// `npm run generate chart -- FILE.json [OUT.svg]`: draws the results of `npm run bench compare`.
import { readFileSync, writeFileSync } from 'node:fs';
import { formatValue, judge, type Figure, type Report, type Result } from '../bench/compare/results.ts';

const WIDTH = 880;
const MARGIN = 20;
const BAR = { x: 460, width: 310, height: 12, step: 17 };
const ROW_PADDING = 9;

// The chart paints its own background, so it stays legible if the page has the other colour scheme.
const STYLE = `
svg { --page: #fff; --text: #1f2328; --muted: #59636e; --rule: #d8dee4; --own: #0969da;
  --other: #98a2ad; font: 12px system-ui, sans-serif }
@media (prefers-color-scheme: dark) {
  svg { --page: #0d1117; --text: #f0f6fc; --muted: #9ea7b3; --rule: #30363d; --own: #4493f8;
    --other: #656c76 }
}
text { fill: var(--text) } line { stroke: var(--rule) }
.heading { font-size: 17px; font-weight: 600 } .title { font-size: 13px; font-weight: 600 }
.end { text-anchor: end } .muted { fill: var(--muted) }
.page { fill: var(--page) } .own { fill: var(--own) } .other { fill: var(--other) }`;

const escape = (content: string): string => content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
const text = (x: number, y: number, style: string, content: string): string =>
  `<text x="${x}" y="${y}" class="${style}">${escape(content)}</text>`;

const heightOf = ({ figures }: Result): number => Math.max(2, figures.length) * BAR.step + 2 * ROW_PADDING;

function drawRow(result: Result, top: number): string[] {
  const { title, unit, figures } = result;
  const { ratio } = judge(result);
  const largest = Math.max(...figures.map(({ value = 0 }) => value));
  const baselineOf = (line: number): number => top + ROW_PADDING + line * BAR.step + BAR.height;

  function drawBar({ name, value }: Figure, line: number): string[] {
    const y = baselineOf(line);
    const label = text(BAR.x - 8, y, 'end muted', name);
    // A bar shows nothing without a second value, or if all are zero.
    if (value === undefined || figures.length === 1 || largest === 0)
      return [label, text(BAR.x, y, '', formatValue(value, unit))];
    const width = Math.max(1, Math.round((BAR.width * value) / largest));
    const box = `x="${BAR.x}" y="${y - BAR.height + 2}" width="${width}" height="${BAR.height}"`;
    return [
      label,
      `<rect ${box} rx="2" class="${line === 0 ? 'own' : 'other'}"/>`,
      text(BAR.x + width + 6, y, '', formatValue(value, unit)),
    ];
  }

  return [
    `<line x1="${MARGIN}" x2="${WIDTH - MARGIN}" y1="${top}" y2="${top}"/>`,
    text(MARGIN, baselineOf(0), 'title', unit === '/s' ? title : `${title} ↓`),
    text(MARGIN, baselineOf(1), 'muted', `${ratio} × ${figures[1]!.name}`),
    ...figures.flatMap(drawBar),
  ];
}

/** Omits comparisons of qed with itself. */
function besidePeers(result: Result): Result[] {
  const figures = result.figures.filter(
    ({ name }, at) => at === 0 || /^(immudb|PostgreSQL|etcd|jq)/.test(name),
  );
  return figures.length > 1 ? [{ ...result, figures }] : [];
}

function draw({ machine, settings, results }: Report): string {
  const heading = 'qed and its alternatives on an audit workload';
  const parts = [
    text(MARGIN, 32, 'heading', heading),
    text(MARGIN, 52, 'muted', 'Each row has its own scale. Longer is better, except in rows marked ↓.'),
  ];
  let top = 66;
  for (const result of results.flatMap(besidePeers)) {
    parts.push(...drawRow(result, top));
    top += heightOf(result);
  }
  const height = top + 34;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<title>${heading}</title><style>${STYLE}</style>`,
    `<rect class="page" width="${WIDTH}" height="${height}" rx="6"/>`,
    ...parts,
    text(
      MARGIN,
      top + 16,
      'muted',
      `${machine.replace(/, commit .*/, '')}; ${settings.replace(/ \(.*/, '')}`,
    ),
    '</svg>\n',
  ].join('\n');
}

const [input, output = 'docs/pictures/comparison.svg'] = process.argv.slice(2);
if (input === undefined) throw new Error('usage: npm run generate chart -- FILE.json [OUT.svg]');
writeFileSync(output, draw(JSON.parse(readFileSync(input, 'utf8')) as Report));
console.log(output);
