import { adversarialSuite } from './adversarial.suite.ts';

adversarialSuite('all');
