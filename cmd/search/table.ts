// Matches as a table that fits a terminal. The first matches decide the columns and their widths,
// so that the others can be streamed.
import { defaultColumns, payloadFields, textOf, titleOf } from '../../src/client/display/columns.ts';
import { excerpt, isProse, messageOf, type Highlighter } from '../../src/client/display/message.ts';
import { revealControls } from '../../src/client/display/reveal-controls.ts';
import { type Match } from '../../src/core/search/verify/match.ts';
import { policyTenantId } from '../../src/core/verify/logged-event.ts';
import { KIND, kindName } from '../../src/core/protocol/entry-kinds.ts';
import { pad, truncate, widthOf } from '../cli/text-width.ts';
import { contentOf, visible } from '../client/print-events.ts';
import { cellsOf } from './fields.ts';

const SAMPLE_ROWS = 200;
/** A slow scan shows its first match after at most this long. */
const SAMPLE_MS = 1_000;
const GAP = '  ';
/** A narrower terminal has no room for the version, or for the text before a match. */
const WIDE_TERMINAL = 100;
const CELL_WIDTH_MIN = 4;
const CELL_WIDTH_MAX = 32;
/** The message also gets what the other columns leave. */
const MESSAGE_WIDTH = 16;

export interface TableOptions {
  readonly width: number;
  /** The columns of --fields. If empty, they are chosen as in the explorer. */
  readonly fields: readonly string[];
  /** True if the user has named the tenant, so that no row needs to. */
  readonly isOneTenant: boolean;
  readonly highlight: Highlighter;
}

interface Column {
  readonly title: string;
  readonly cellOf: (match: Match) => string;
  readonly widthMax: number;
  /** True if the column keeps its width when there is too little room. */
  readonly isFixed?: boolean;
}

interface Layout {
  readonly header: string;
  readonly rowOf: (match: Match) => string;
}

export async function* tableLines(
  matches: AsyncIterable<Match>,
  options: TableOptions,
): AsyncGenerator<string> {
  const iterator = matches[Symbol.asyncIterator]();
  try {
    const { sample, next } = await takeSample(iterator);
    let layout = layOut(sample, options);
    let hasTenants = needsTenants(sample, options);
    if (sample.length > 0) yield layout.header;
    yield* sample.map(layout.rowOf);
    for (let step = await next; step.done !== true; step = await iterator.next()) {
      if (!hasTenants && needsTenants([step.value], options)) {
        layout = layOut([...sample, step.value], options);
        hasTenants = true;
        yield* ['', layout.header];
      }
      yield layout.rowOf(step.value);
    }
  } finally {
    await iterator.return?.();
  }
}

/** `next` is the step after the sample, which may still be pending. */
async function takeSample(iterator: AsyncIterator<Match>) {
  const sample: Match[] = [];
  let next = iterator.next();
  await next;
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<undefined>((resolve) => (timer = setTimeout(resolve, SAMPLE_MS, undefined)));
  try {
    for (;;) {
      const step = await Promise.race([next, timeout]);
      if (!step || step.done === true || sample.length === SAMPLE_ROWS) return { sample, next };
      sample.push(step.value);
      next = iterator.next();
    }
  } finally {
    clearTimeout(timer);
  }
}

function needsTenants(matches: readonly Match[], { fields, isOneTenant }: TableOptions): boolean {
  return fields.length === 0 && !isOneTenant && matches.some(({ tenant }) => tenant !== undefined);
}

function layOut(sample: readonly Match[], options: TableOptions): Layout {
  const { fields, width } = options;
  const attributes = fields.length > 0 ? [] : attributeColumns(sample, options);
  const columns = [
    ...attributes,
    ...(fields.length > 0 ? chosenColumns(options) : contentColumns(sample, options)),
  ];
  const widths = shareWidth(columns, sample, width);
  function lineOf(cells: readonly string[]): string {
    const padded = cells
      .slice(0, -1)
      .map((cell, i) => pad(columns[i]!.isFixed ? cell : truncate(cell, widths[i]!), widths[i]!));
    return truncate([...padded, cells.at(-1)].join(GAP).trimEnd(), width);
  }
  return {
    header: lineOf(columns.map(({ title }) => visible(title))),
    rowOf(match) {
      const cells = columns.map(({ cellOf }) => cellOf(match));
      // A message without any of the fields takes their room.
      const isBare = fields.length === 0 && cells.slice(attributes.length, -1).every((cell) => cell === '');
      return lineOf(isBare ? [...cells.slice(0, attributes.length), cells.at(-1)!] : cells);
    },
  };
}

/** Narrows the widest column until all fit. */
function shareWidth(columns: readonly Column[], sample: readonly Match[], width: number): readonly number[] {
  const widths = columns.map(({ title, cellOf, widthMax }) =>
    Math.min(widthMax, Math.max(...[title, ...sample.map(cellOf)].map(widthOf))),
  );
  for (let excess = widths.reduce((sum, one) => sum + GAP.length + one) - width; excess > 0; excess--) {
    const flexible = widths.map((one, i) => (columns[i]!.isFixed ? 0 : one));
    const widest = Math.max(...flexible);
    if (widest > CELL_WIDTH_MIN) widths[flexible.lastIndexOf(widest)] = widest - 1;
  }
  return widths;
}

/** For example `2026-03-02 13:34:11`, in UTC. */
export const formatTime = (time: number): string =>
  new Date(time).toISOString().slice(0, -'.000Z'.length).replace('T', ' ');

function attributeColumns(sample: readonly Match[], options: TableOptions): readonly Column[] {
  const fixed = { widthMax: Infinity, isFixed: true };
  const columns: Column[] = [
    { ...fixed, title: 'Time (UTC)', cellOf: ({ searchTime }) => formatTime(searchTime) },
  ];
  if (options.width >= WIDE_TERMINAL)
    columns.push({
      ...fixed,
      title: 'Version',
      cellOf: ({ version }) => String(version).padStart('Version'.length),
    });
  if (needsTenants(sample, options))
    columns.push({ title: 'Tenant', widthMax: CELL_WIDTH_MAX, cellOf: ({ tenant = '' }) => escape(tenant) });
  return columns;
}

function chosenColumns({ fields, width }: TableOptions): readonly Column[] {
  return fields.map((title) => ({
    title,
    widthMax: width,
    cellOf: (match) => escape(String(cellsOf(match, [title])[0] ?? '')),
  }));
}

function contentColumns(sample: readonly Match[], options: TableOptions): readonly Column[] {
  const names = defaultColumns(sample.filter(({ kind }) => kind === KIND.client));
  return [
    ...names.map((name) => ({
      title: titleOf(name),
      widthMax: CELL_WIDTH_MAX,
      cellOf: (match: Match) =>
        match.kind === KIND.client ? written(shorten(textOf(match, name), [], options.width)) : '',
    })),
    { title: 'Message', widthMax: MESSAGE_WIDTH, cellOf: (match) => messageCell(match, names, options) },
  ];
}

function messageCell(match: Match, columns: readonly string[], { highlight, width }: TableOptions): string {
  const { kind, text } = match;
  if (kind !== KIND.client) {
    const tenantId = match.tenant === undefined ? policyTenantId(match) : undefined;
    const id = tenantId === undefined ? '' : ` tenantId=${tenantId}`;
    return `[qed:${kindName(kind) ?? kind}${id}] ${contentOf(match)}`;
  }
  if (text === undefined) return `[${contentOf(match)}]`;
  const fields = payloadFields(match);
  if (fields.length === 0) return written(shorten(text, highlight(text), 2 * width));
  const pairs = messageOf(fields, columns, highlight).map(({ name, value }) => {
    const ranges = highlight(value, name);
    if (width >= WIDE_TERMINAL || !isProse(name)) return `${name}=${shorten(value, ranges, width)}`;
    const start = ranges[0]?.[0] ?? 0;
    return (start > 0 ? '…' : '') + value.slice(start, start + width);
  });
  return written(pairs.join(' '));
}

function shorten(...args: Parameters<typeof excerpt>): string {
  return excerpt(...args)
    .map(({ text }) => text)
    .join('');
}

const escape = (text: string): string => revealControls(visible(text));

/** A cell in brackets is the log's own statement, so a writer's text that looks so is quoted. */
const written = (text: string): string => escape(/^[^!-~]*\[/.test(text) ? `"${text}"` : text);
