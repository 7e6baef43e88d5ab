import { walCrashSuite } from './wal-crash.suite.ts';

walCrashSuite(29, [1]);
