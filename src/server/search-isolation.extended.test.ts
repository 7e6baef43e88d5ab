import { testSearchIsolation } from './search-isolation.suite.ts';

testSearchIsolation(1, 'all');
