// The flags that `qed audit` and `qed agent auditor` share.
import { type InferredOptionTypes } from 'yargs';
import type { AuditScope } from '../../agents/auditor/private-data.ts';
import type { Files } from '../../src/storage/archive-files.ts';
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
  predecessor: {
    type: 'string',
    describe: 'Node or archive of the previous log, whose configuration this log must take over',
  },
} as const;

/** `narrower` is another flag that is set and excludes the private data. */
export async function readScope(
  flags: InferredOptionTypes<typeof scopeOptions>,
  narrower: string | undefined,
  open: (location: string, flag: string) => Promise<Files>,
  countsLost = false,
): Promise<AuditScope> {
  const { 'public-only': publicOnly, events, predecessor } = flags;
  const excluding = publicOnly ? 'public-only' : narrower;
  if (excluding !== undefined && (events === true || predecessor !== undefined))
    throw usage(`--${events ? 'events' : 'predecessor'} cannot be combined with --${excluding}`);
  const scope = { publicOnly, skipsPayloads: events === false };
  if (predecessor === undefined) return scope;
  const { predecessorIn } = await import('../../agents/auditor/private-data.ts');
  const { nativeHash } = await import('../../src/crypto/hash-node.ts');
  return {
    ...scope,
    predecessor: predecessorIn(await open(predecessor, '--predecessor'), nativeHash, countsLost),
  };
}
