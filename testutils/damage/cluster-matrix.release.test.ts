import { partSuite } from './matrix.suite.ts';

partSuite('cluster');
