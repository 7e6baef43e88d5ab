import { walCrashSuite } from './wal-crash.suite.ts';

walCrashSuite(1);
