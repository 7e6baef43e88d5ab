// The flags that `qed audit` and `qed agent auditor` share.
import { type InferredOptionTypes } from 'yargs';
import type { AuditScope } from '../../agents/auditor/private-data.ts';
import { usage } from '../cli/flags.ts';

export const scopeOptions = {
  'public-only': {
    type: 'boolean',
    default: false,
    describe: 'Check only what needs no read key: no label chains, retention, erasures or payloads',
  },
  events: {
    type: 'boolean',
    describe: 'Verify payloads; --no-events still checks headers and label chains',
    defaultDescription: 'true',
  },
} as const;

/** `narrower` is another flag that is set and excludes the private data. */
export function readScope(
  flags: InferredOptionTypes<typeof scopeOptions>,
  narrower: string | undefined,
): AuditScope {
  const { 'public-only': publicOnly, events } = flags;
  const excluding = publicOnly ? 'public-only' : narrower;
  if (excluding !== undefined && events === true)
    throw usage(`--events cannot be combined with --${excluding}`);
  return { publicOnly, skipsPayloads: events === false };
}
