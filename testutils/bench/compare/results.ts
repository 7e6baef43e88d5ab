// The rows of `npm run bench compare`, their targets, and the format of its results.

export interface Row {
  readonly title: string;
  readonly unit: '/s' | ' ms' | ' µs' | ' %' | ' B' | ' MB' | '';
  /** Bounds on the ratio to the reference. */
  readonly min?: number;
  readonly max?: number;
  /** The bounds apply to the value instead. */
  readonly isAbsolute?: boolean;
}

export const ROWS = {
  'go-sequential': { title: 'Verified appends, one writer', unit: '/s' },
  'go-single': { title: 'Single appends, 64 writers; only qed verifies', unit: '/s' },
  'go-separate': { title: 'The same, with 64 separate qed clients', unit: '/s' },
  'go-bulk': { title: 'Bulk appends; only qed verifies', unit: '/s' },
  'go-pages': { title: 'Verified pages of 50', unit: '/s' },
  'go-pages-bulk': { title: 'Verified pages of 50, appended in bulk', unit: '/s' },
  'go-pages-plain': { title: 'Pages of 50; only qed verifies', unit: '/s' },
  'go-memory': { title: 'Peak memory of the server', unit: ' MB' },
  'go-disk': { title: 'Disk per event, after these appends', unit: ' B' },
  'slow-disk': {
    title: 'Longest append during a search, slow disk',
    unit: ' ms',
    max: 100,
    isAbsolute: true,
  },
  elections: { title: 'Elections during these searches, in total', unit: '', max: 0, isAbsolute: true },
  pages: { title: 'Pages of 50, label never read', unit: '/s', min: 0.9 },
  'pages-sdk': { title: 'Pages of 50, label never read, SDK', unit: '/s', min: 6 },
  'pages-warm': { title: 'Pages of 50, cached', unit: '/s', min: 0.9 },
  count: { title: 'Count of an AND of two common labels', unit: '/s', min: 3 },
  search: { title: 'Unindexed search, events', unit: '/s' },
  'search-memory': { title: 'Unindexed search, client memory', unit: ' MB', max: 300, isAbsolute: true },
  audit: { title: 'qed audit, events', unit: '/s', min: 0.9 },
  bulk: { title: 'Bulk appends', unit: '/s', min: 0.9 },
  'bulk-tenants': { title: 'Bulk appends, 500 tenants with rules', unit: '/s', min: 0.8 },
  'bulk-cpu': { title: 'Main thread CPU per event, bulk', unit: ' µs' },
  single: { title: 'Single appends, 64 connections', unit: '/s', min: 0.9 },
  'single-cpu': { title: 'Main thread CPU per event, single', unit: ' µs' },
  writer: { title: 'One writer beside 8 busy readers', unit: '/s', min: 0.4 },
  'sdk-add': { title: 'SDK add(), 64 concurrent', unit: '/s', min: 1.2 },
  'sdk-sequential': { title: 'SDK add(), sequential', unit: '/s', min: 0.5 },
  'sdk-bulk': { title: 'SDK addBulk()', unit: '/s', min: 0.7 },
  'cluster-small': { title: 'Small events, 3 nodes, 1 connection', unit: '/s', min: 0.9 },
  'cluster-single': { title: 'Single appends, 3 nodes, 64 connections', unit: '/s', min: 0.9 },
  'cluster-bulk': { title: 'Bulk appends, 3 nodes', unit: '/s', min: 0.9 },
  idle: { title: 'CPU of an idle cluster member', unit: ' %', max: 3 },
  disk: { title: 'Disk per event', unit: ' B', max: 1.11 },
} as const satisfies Record<string, Row>;

export type RowId = keyof typeof ROWS;

export interface Figure {
  readonly name: string;
  /** Absent if the system is not installed, or failed. */
  readonly value?: number | undefined;
  /** The lowest and highest run, if the value is a median. */
  readonly spread?: readonly [number, number];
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

const formatNumber = (value: number): string => value.toLocaleString('en', { maximumSignificantDigits: 3 });

export const formatValue = (value: number | undefined, unit: Row['unit']): string =>
  value === undefined ? 'not measured' : formatNumber(value) + unit;

const formatFigure = ({ value, spread }: Partial<Figure>, unit: Row['unit']): string =>
  formatValue(value, unit) + (spread ? ` (${spread.map(formatNumber).join('–')})` : '');

export function judge({ figures: [own, reference], unit, min, max, isAbsolute }: Result) {
  const score = (own?.value ?? NaN) / (isAbsolute ? 1 : (reference?.value ?? NaN));
  const ratio = isAbsolute || Number.isNaN(score) ? '' : score.toFixed(2);
  if (min === undefined && max === undefined) return { ratio, target: '', verdict: '' };
  const target = (min === undefined ? `≤ ${max}` : `≥ ${min}`) + (isAbsolute ? unit : '');
  if (Number.isNaN(score)) return { ratio, target, verdict: 'not measured' };
  return { ratio, target, verdict: score >= (min ?? 0) && score <= (max ?? Infinity) ? 'met' : 'missed' };
}

export function formatRow(result: Result): string {
  const { title, unit, figures } = result;
  const { ratio, target, verdict } = judge(result);
  const others = figures.slice(1).map((figure) => `${figure.name}: ${formatFigure(figure, unit)}`);
  const cells = [title, formatFigure(figures[0] ?? {}, unit), others.join('; '), ratio, target, verdict];
  return `| ${cells.join(' | ')} |`;
}

/** In Markdown. */
export function formatTable(results: readonly Result[]): string {
  const head = ['| | qed | compared with | ratio | target | |', `|${' --- |'.repeat(6)}`];
  return [...head, ...results.map(formatRow)].join('\n');
}
