// The replicated tables of all features. The state digest depends on their order.
import { type TableType } from '../state/table.ts';
import { RangeTable } from './gateway-ranges/table.ts';

export const TABLES: readonly TableType[] = [RangeTable];
