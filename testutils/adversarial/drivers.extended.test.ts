import { driversSuite } from './drivers.suite.ts';

driversSuite('sample');
