// A sample from one place, because building a place costs as much as a case.
import { CASES } from './cases.ts';
import { KNOWN_FAILURES, knownFailureOf } from './known-failures.ts';
import { matrixSuite } from './matrix.suite.ts';

const SAMPLE = [
  'node with archive / sealed entries / footer',
  'node with archive / db table / body',
  'backup / payloads object / body',
];

matrixSuite(SAMPLE.map((name) => CASES.find((one) => one.name === name)!));

it('lists only known failures that apply to a case', () => {
  expect(new Set(CASES.flatMap((one) => knownFailureOf(one) ?? []))).toEqual(new Set(KNOWN_FAILURES));
});
