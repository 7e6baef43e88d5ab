// The rows of `npm run bench compare`, their targets, and the format of its results.

export interface Row {
  readonly title: string;
  readonly unit: '/s' | ' ms' | ' B' | ' req';
  /** Bounds on the ratio to the reference, or on the value if the row has no reference. */
  readonly min?: number;
  readonly max?: number;
}

export const ROWS = {
  'sdk-add': { title: 'SDK add(), 64 concurrent', unit: '/s', min: 1 },
  'sdk-sequential': { title: 'SDK add(), sequential', unit: ' ms', max: 2 },
  'sdk-requests': { title: 'SDK add(), requests per call', unit: ' req', max: 1 },
  'sdk-bulk': { title: 'SDK addBulk()', unit: '/s', min: 0.7 },
  'sdk-find': { title: 'SDK find() with since, requests', unit: ' req', max: 2 },
  writer: { title: 'One writer beside 8 busy readers', unit: '/s', min: 0.4 },
  pages: { title: 'Pages of 50, 16 connections, cold', unit: '/s', min: 3 },
  'pages-warm': { title: 'Pages of 50, 16 connections, warm', unit: '/s', min: 3 },
  bulk: { title: 'Bulk appends', unit: '/s', min: 0.5 },
  single: { title: 'Single appends, 64 connections', unit: '/s', min: 0.6 },
  audit: { title: 'qed audit, events', unit: '/s', min: 2.5 },
  small: { title: 'Small events, 64 connections', unit: '/s', min: 1 },
  'cluster-small': { title: 'Small events, 3 nodes, 1 connection', unit: '/s', min: 0.7 },
  disk: { title: 'Disk per event', unit: ' B', max: 0.5 },
  digests: { title: 'Bulk appends of digests', unit: '/s', min: 0.75 },
  'cluster-bulk': { title: 'Bulk appends, 3 nodes', unit: '/s' },
  'cluster-single': { title: 'Single appends, 3 nodes, 64 connections', unit: '/s' },
} as const satisfies Record<string, Row>;

export type RowId = keyof typeof ROWS;

export interface Figure {
  readonly name: string;
  /** Absent if the system is not installed. */
  readonly value?: number | undefined;
}

export interface Result extends Row {
  /** qed, then the reference for the target, then any others. */
  readonly figures: readonly Figure[];
}

export interface Report {
  readonly machine: string;
  readonly settings: string;
  readonly results: readonly Result[];
}

export function formatValue(value: number | undefined, unit: Row['unit']): string {
  if (value === undefined) return 'not measured';
  return value.toLocaleString('en', { maximumFractionDigits: value < 100 ? 2 : 0 }) + unit;
}

export function judge({ figures: [own, reference], min, max }: Result) {
  const score = (own?.value ?? NaN) / (reference ? (reference.value ?? NaN) : 1);
  const ratio = reference && !Number.isNaN(score) ? score.toFixed(2) : '';
  if (min === undefined && max === undefined) return { ratio, target: '', verdict: '' };
  const target = min === undefined ? `≤ ${max}` : `≥ ${min}`;
  if (Number.isNaN(score)) return { ratio, target, verdict: 'not measured' };
  return { ratio, target, verdict: score >= (min ?? 0) && score <= (max ?? Infinity) ? 'met' : 'missed' };
}

export function formatRow(result: Result): string {
  const { title, unit, figures } = result;
  const { ratio, target, verdict } = judge(result);
  const others = figures.slice(1).map(({ name, value }) => `${name}: ${formatValue(value, unit)}`);
  const cells = [title, formatValue(figures[0]?.value, unit), others.join('; '), ratio, target, verdict];
  return `| ${cells.join(' | ')} |`;
}

/** In Markdown. */
export function formatTable(results: readonly Result[]): string {
  const head = ['| | qed | compared with | ratio | target | |', `|${' --- |'.repeat(6)}`];
  return [...head, ...results.map(formatRow)].join('\n');
}
