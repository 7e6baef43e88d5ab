import { describeTenantCost } from './tenant-cost.suite.ts';

describeTenantCost(40, 60_000);
