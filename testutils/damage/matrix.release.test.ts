import { CASES } from './cases.ts';
import { matrixSuite } from './matrix.suite.ts';

matrixSuite(CASES);
