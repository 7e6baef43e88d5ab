// Every standing duty under the failures that give no response.
import { testEveryDuty } from './overdue.suite.ts';

testEveryDuty(['hangs', 'trickles or is frozen']);
