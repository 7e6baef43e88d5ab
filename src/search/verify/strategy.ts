// How a search found its matches, which decides what its verdict may claim.
import { passed, type Check } from '../../verify/checks.ts';

/**
 * - `scan`: the client has read contiguous versions, so no match is missing.
 * - `chains`: it has followed label chains, so none is missing if the log's index is correct.
 * - `node`: the node has answered. It can omit a match, or miscount, unnoticed.
 */
export type Strategy = 'scan' | 'chains' | 'node';

const COMPLETENESS_UNCHECKED: Check = {
  name: 'completeness',
  status: 'partial',
  message: 'a quick search relies on the node for its counts, and to return every match',
};

/** `usesIndexedRules` is true if a scan relies on rules from versions that it has not read. */
export function strategyChecks(
  strategy: Strategy,
  summary: string,
  usesIndexedRules = false,
): readonly Check[] {
  switch (strategy) {
    case 'scan':
      return [passed('search', summary, usesIndexedRules ? 'completeness' : undefined)];
    case 'chains':
      return [passed('search', summary, 'completeness')];
    case 'node':
      return [passed('search', summary), COMPLETENESS_UNCHECKED];
  }
}
