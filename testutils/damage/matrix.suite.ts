// The damage matrix: one damaged file at a time (cases.ts), in places that are built once
// (places.ts), handled by an operator who follows hints (operator.ts), and judged by run-case.ts.
// Combinations of independent faults are out of scope.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Case } from './cases.ts';
import { buildSite, LAYOUTS, type Layout, type Site } from './places.ts';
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
