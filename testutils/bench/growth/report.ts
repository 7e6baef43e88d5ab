// Prints the figures of the growth benchmark as a table, and judges those of the largest size.
import { report } from '../machine.ts';
import { type Progress } from './progress.ts';

interface Target {
  readonly text: string;
  /** `ratio` is to the smallest size, and `growth` is the ratio of the two sizes. */
  readonly isMet: (figure: { value: number; ratio: number; growth: number }) => boolean;
}

const timesAtMost = (limit: number): Target => ({
  text: `at most ${limit} ×`,
  isMet: ({ ratio }) => ratio <= limit,
});
const atMost = (limit: number): Target => ({
  text: `at most ${limit}`,
  isMet: ({ value }) => value <= limit,
});
const LINEAR: Target = { text: 'no worse than linear', isMet: ({ ratio, growth }) => ratio <= growth };
const HALF: Target = { text: 'at least 0.5 ×', isMet: ({ ratio }) => ratio >= 0.5 };

type Row = readonly [figure: string, description: string, target?: Target];

const copyRows = (figure: string, name: string): Row[] => [
  [figure, `${name}, with a kill, s`],
  [`${figure}Resumed`, `${name}, after that kill, s`],
  [`${figure}Cpu`, `${name}, CPU of both runs, s`],
  [`${figure}Peak`, `${name}, peak memory, MiB`, atMost(1_024)],
];

const PAIRED: readonly Row[] = [
  ['viewer', "the viewer's first screen, ms", timesAtMost(2)],
  ['viewerCpu', "the viewer's first screen, the node's CPU, ms", timesAtMost(1.5)],
  ['explorer', "the explorer's first screen, ms", timesAtMost(2)],
  ['explorerCpu', "the explorer's first screen, the node's CPU, ms", timesAtMost(1.5)],
  ['export', 'export of a tenant with 1,000 events, s', timesAtMost(2)],
  ['exportBytes', 'export of a tenant with 1,000 events, MB read', timesAtMost(1.5)],
  ['wordExport', 'the same export by a word, s', timesAtMost(2)],
  ['wordExportBytes', 'the same export by a word, MB read', timesAtMost(1.5)],
];

const rowsFor = (memoryMib: number): Row[] => [
  ['bulkRate', 'bulk appends per second', HALF],
  ['append', 'single append, median, ms', timesAtMost(2)],
  ['appendP99', 'single append, p99, ms', timesAtMost(2)],
  ['page', "a tenant's page, ms", timesAtMost(2)],
  ['membership', 'membership proof, ms', timesAtMost(2)],
  ['coldAppend', 'cold: single append, median, ms'],
  ['coldAppendP99', 'cold: single append, p99, ms'],
  ['coldPage', "cold: a tenant's page, ms"],
  ['coldMembership', 'cold: membership proof, ms'],
  ...PAIRED,
  ...PAIRED.map(([figure, description]): Row => [`baseline ${figure}`, `baseline: ${description}`]),
  ['day', 'count of one day, ms', timesAtMost(2)],
  ['tenantDay', "count of one tenant's day, ms", timesAtMost(2)],
  ['firstDay', 'count of one day, the first after a start, ms'],
  ['identifier', 'one identifier in the whole log, s', LINEAR],
  ['topTen', 'top ten of the whole log, s', LINEAR],
  ['erased', 'erasure: payloads'],
  ['hidden', 'erasure: until hidden, s', atMost(60)],
  ['purge', 'erasure: until purged, s'],
  ['purgeAppendP99', 'during the purge: single append, p99, ms'],
  ['purgeArchive', 'during the purge: until appends are archived, s'],
  ['purgeRestart', 'during the purge: stop and start, s'],
  ['start', 'start after a clean stop, s', atMost(30)],
  ['killedStart', 'start after kill -9, s', atMost(120)],
  ['peak', 'peak memory so far, MiB', atMost(memoryMib)],
  ['nodeBytes', "the node's disk, bytes per event"],
  ['treeBytes', 'of which trees'],
  ['archiveBytes', 'the archive without state snapshots, bytes per event'],
  ['snapshotBytes', 'state snapshots, bytes per event'],
  ...copyRows('join', 'join'),
  ['joinTopTen', 'top ten on the joined node, without columns, s'],
  ...copyRows('restore', 'restore'),
  ...copyRows('audit', 'audit'),
  ['auditBytes', "audit's state directory, bytes per event"],
  ['auditAgain', 'audit without new events, s'],
  ['auditSinglesRate', 'audit of single appends, per second'],
  ...copyRows('auditor', "an auditor's first start"),
  ['auditorBytes', "auditor's state directory, bytes per event"],
];

const format = (value: number | undefined): string =>
  value?.toLocaleString('en', { maximumSignificantDigits: 3 }) ?? '';

export function printReport(sizes: Progress['sizes'], memoryMib: number): void {
  const columns = Object.entries(sizes)
    .map(([size, jobs]) => ({
      size: Number(size),
      jobs: Object.entries(jobs),
      figures: new Map(Object.values(jobs).flatMap(({ figures }) => Object.entries(figures))),
    }))
    .sort((a, b) => a.size - b.size);
  const rows = rowsFor(memoryMib).filter(([figure]) => columns.some(({ figures }) => figures.has(figure)));
  const printCells = (cells: readonly string[]) => console.log(`| ${cells.join(' | ')} |`);
  printCells(['events', ...columns.map(({ size }) => size.toLocaleString('en'))]);
  printCells(['---', ...columns.map(() => '---:')]);
  for (const [figure, description] of rows)
    printCells([description, ...columns.map(({ figures }) => format(figures.get(figure)))]);
  console.log();
  for (const { size, jobs } of columns) {
    for (const commit of new Set(jobs.map(([, job]) => job.commit))) {
      const names = jobs.filter(([, job]) => job.commit === commit).map(([name]) => name);
      console.log(`${size} events, commit ${commit}: ${names.join(', ')}`);
    }
  }
  console.log();
  for (const [figure, description, target] of rows) {
    const measured = columns.filter(({ figures }) => figures.has(figure));
    const first = measured[0]!;
    const last = measured.at(-1)!;
    const value = last.figures.get(figure)!;
    const ratio = value / first.figures.get(figure)!;
    const growth = last.size / first.size;
    const result = `${description}: ${format(value)} at ${last.size}, ${ratio.toFixed(2)} × that at ${first.size}`;
    if (target) report(result, target.text, target.isMet({ value, ratio, growth }));
  }
}
