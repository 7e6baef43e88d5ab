import { walCrashSuite } from './wal-crash.suite.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';

walCrashSuite(1, seedList(3));
