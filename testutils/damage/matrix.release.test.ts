// The whole matrix. It ends with a summary of the cases that ran.
import { CASES } from './cases.ts';
import { matrixSuite } from './matrix.suite.ts';

let [ran, failed] = [0, 0];
const losses: string[] = [];

matrixSuite(CASES, ({ name }, { violation, lost = 0, followed }) => {
  ran += 1;
  if (violation !== undefined) failed += 1;
  if (lost > 0) losses.push(`  ${name}: ${lost} events, after ${followed.join(', ')}\n`);
});

afterAll(() => {
  const summary = `${ran} of ${CASES.length} cases ran to a verdict, ${failed} failed, and ${losses.length} ended with a loss`;
  process.stderr.write(`Damage matrix: ${summary}\n${losses.join('')}`);
});
