// The flags that `qed audit` and `qed agent auditor` share.
import { type InferredOptionTypes } from 'yargs';
import type { AuditScope } from '../../agents/auditor/pass.ts';
import { usage } from '../cli/flags.ts';

export const scopeOptions = {
  'public-only': {
    type: 'boolean',
    default: false,
    describe: 'Check only tiles and proofs: no label chains, retention, erasures or payloads',
  },
  payloads: {
    type: 'boolean',
    describe: 'Verify payloads; --no-payloads still checks headers and label chains',
    defaultDescription: 'true',
  },
} as const;

export function readScope(flags: InferredOptionTypes<typeof scopeOptions>): AuditScope {
  const { 'public-only': publicOnly, payloads } = flags;
  if (publicOnly && payloads === true) throw usage('--payloads cannot be combined with --public-only');
  return { publicOnly, skipsPayloads: payloads === false };
}
