// Requests that neither the prover nor the verifier may interpret.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { KIND } from '../entry-kinds.ts';
import { CHAINS_MAX, resolveChainRequest, type ChainRequest } from './chain-query.ts';

const chains = (length: number) => Array.from({ length }, (_, i) => ({ label: `label ${i}` }));
const RETENTION = { kind: KIND.retention, tenantId: 'ab'.repeat(16) };

it.each<[reason: string, valid: ChainRequest, changes: ChainRequest[]]>([
  ['chains excludes label and kind', { chains: chains(1) }, [{ label: 'a' }, { kind: KIND.rules }]],
  [
    'a query needs 1 to 256 chains',
    { chains: chains(CHAINS_MAX) },
    [{ chains: [] }, { chains: chains(CHAINS_MAX + 1) }],
  ],
  [
    'among is not a number of chains',
    { chains: chains(2), among: 2 },
    [{ among: 0 }, { among: 1.5 }, { among: 3 }],
  ],
  [
    'a pinned query needs at, head and exactly one chain',
    { at: 2, head: 1, position: 0 },
    [{ at: undefined }, { head: undefined }, { chains: chains(2) }],
  ],
  [
    'tenantId needs 16 bytes in hex, and a chain of retention policies',
    { chains: [RETENTION] },
    [{ chains: [{ ...RETENTION, kind: undefined }] }, { chains: [{ ...RETENTION, tenantId: 'ab' }] }],
  ],
  [
    'a chain of retention policies or rules',
    { chains: [{ ...RETENTION, kind: KIND.rules }] },
    [{ chains: [{ ...RETENTION, kind: KIND.rules, inherited: true }] }],
  ],
  // These changes would select the events of the default tenant, and the tenant secret.
  [
    'only a chain of rules can be inherited',
    { tenant: 'acme', chains: [{ kind: KIND.rules, inherited: true }] },
    [{ chains: [{ inherited: true }] }, { chains: [{ kind: KIND['tenant-secret'], inherited: true }] }],
  ],
])('rejects a request because %s', (reason, valid, changes) => {
  expect(resolveChainRequest(valid)).toMatchObject(valid);
  for (const change of changes) {
    const resolve = () => resolveChainRequest({ ...valid, ...change });
    expect(codeOf(resolve)).toBe('bad-request');
    expect(resolve).toThrow(reason);
  }
});
