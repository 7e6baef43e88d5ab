import { testViolations } from './replay-matrix.suite.ts';

testViolations('extended');
