import { adversarialSuite } from './adversarial.suite.ts';

adversarialSuite('sample');
