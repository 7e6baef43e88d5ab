// A log of 100 million events has 1,500 segments.
import { describeTenantCost } from './tenant-cost.suite.ts';

describeTenantCost(1_500, 1_200_000);
