// The damage matrix: one damaged file at a time (cases.ts), in places that are built once
// (places.ts), handled by an operator who follows hints (operator.ts), and judged by run-case.ts.
// Combinations of independent faults are out of scope.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { CASES, type Case } from './cases.ts';
import { buildSite, LAYOUTS, type Layout, type Place, type Site } from './places.ts';
import { runCase, type Outcome } from './run-case.ts';

export function matrixSuite(cases: readonly Case[], onOutcome?: (one: Case, outcome: Outcome) => void): void {
  const sites = new Map<Layout, Promise<Site>>();
  let root = '';
  beforeAll(() => void (root = mkdtempSync(join(tmpdir(), 'qed-test-'))));
  afterAll(() => rmSync(root, { recursive: true }));

  for (const one of cases) {
    it(one.name, async () => {
      const layout = LAYOUTS[one.place];
      if (!sites.has(layout)) sites.set(layout, buildSite(join(root, String(sites.size)), layout));
      const outcome = await runCase(await sites.get(layout)!, one);
      onOutcome?.(one, outcome);
      expect(outcome.violation).toBeUndefined();
    });
  }
}

/** Each part of the whole matrix has its own test file, so that they run side by side. */
const PARTS = {
  'lone node': 'lone',
  'node with archive': 'archive',
  'one of three': 'cluster',
  eviction: 'eviction',
  backup: 'lone',
} as const satisfies Record<Place, string>;

/** Runs every case of a part, and ends with a summary of those that ran. */
export function partSuite(part: (typeof PARTS)[Place]): void {
  const cases = CASES.filter(({ place }) => PARTS[place] === part);
  let ran = 0;
  let failed = 0;
  const losses: string[] = [];

  matrixSuite(cases, ({ name }, { violation, lost = 0, followed }) => {
    ran += 1;
    if (violation !== undefined) failed += 1;
    if (lost > 0) losses.push(`  ${name}: ${lost} events, after ${followed.join(', ')}\n`);
  });

  afterAll(() => {
    const summary = `${ran} of ${cases.length} cases ran to a verdict, ${failed} failed, and ${losses.length} ended with a loss`;
    process.stderr.write(`Damage matrix, ${part}: ${summary}\n${losses.join('')}`);
  });
}
