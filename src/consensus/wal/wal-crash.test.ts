import { walCrashSuite } from './wal-crash.suite.ts';

walCrashSuite(11);
