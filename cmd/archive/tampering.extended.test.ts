import { describeTampering } from './tampering.suite.ts';

describeTampering(1);
