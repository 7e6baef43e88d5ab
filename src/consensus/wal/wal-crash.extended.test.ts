import { walCrashSuite } from './wal-crash.suite.ts';

walCrashSuite(1, [1, 2, 3]);
