import { driversSuite } from './drivers.suite.ts';

driversSuite('all');
