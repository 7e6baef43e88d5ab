// The tables in docs/reference/metrics.md are generated from the calls that register the metrics.
// UPDATE_DOCS=1 regenerates them.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readSources, ROOT } from './sources.ts';

const PAGE = join(ROOT, 'docs', 'reference', 'metrics.md');
const HEAD = '| name | type | labels | meaning |\n| --- | --- | --- | --- |\n';

/** The sources of each table, in the order of the page. */
const TABLES = [
  /^src\/server\/(http-toolkit|runtime|api|administration)\//,
  /^src\/server\/gossip\//,
  /^agents\/(?!store\/)/,
  /^src\/delivery\/gateway\//,
  /^src\/delivery\/relay\//,
  /^src\/delivery\/feed\//,
  /^agents\/store\//,
  /^cmd\/cli\/every\//,
];

const NAME = /'(qed_\w+)'/g;
/**
 * `new Gauge({ name, help, labelNames })`, or a helper such as those of src/core/base/metrics.ts.
 */
const REGISTRATION = new RegExp(
  String.raw`\b(?<type>counter|gauge|histogram)s?\((?:\{\s*name:|\s*[\w.]*registry,)?\s*'(?<name>qed_\w+)',` +
    String.raw`\s*(?:help: )?(?<quote>['"])(?<help>.+?)\k<quote>` +
    String.raw`(?<labels>(?:,\s*(?:labelNames: \[)?'\w+')*)`,
  'gi',
);

const sources = [...readSources()].filter(([file]) => /^(src|agents|cmd)\/(?!.*\.test\.ts$)/.test(file));
const metrics = sources.flatMap(([file, source]) =>
  Array.from(source.matchAll(REGISTRATION), ({ groups }) => {
    const { type, name, help, labels } = groups!;
    const names = (labels!.match(/'\w+'/g) ?? []).join(', ').replaceAll("'", '`');
    const row = `| \`${name}\` | ${type!.toLowerCase()} | ${names} | ${help} |\n`;
    return { name, row, table: TABLES.findIndex((pattern) => pattern.test(file)) };
  }),
);

it('finds the registration of every metric name in the sources', () => {
  const names = sources.flatMap(([, source]) => Array.from(source.matchAll(NAME), ([, name]) => name));
  expect(metrics.filter(({ table }) => table >= 0).map(({ name }) => name)).toEqual(names);
});

it('docs/reference/metrics.md has the name, type, labels and help of every metric', () => {
  const page = readFileSync(PAGE, 'utf8');
  const parts = page.split(/(?:^\|.*\n)+/m);
  expect(parts).toHaveLength(TABLES.length + 1);
  const tables = TABLES.map((_, index) => {
    // Agents of several kinds may share a metric.
    const rows = new Set(metrics.filter(({ table }) => table === index).map(({ row }) => row));
    return HEAD + [...rows].sort().join('');
  });
  const generated = parts.map((text, index) => text + (tables[index] ?? '')).join('');
  if (process.env['UPDATE_DOCS'] === '1') writeFileSync(PAGE, generated);
  else expect(page).toBe(generated);
});
