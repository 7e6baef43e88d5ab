// Tells an abandoned archive from a live one. A running sole writer replaces its manifest every
// minute, so an old manifest means that the log is down, or writes elsewhere. After a move to
// another store, nothing else shows that, because the node cannot reach the old location.
//
// Only a rehearsal and a backup ask. A real recovery expects silence.
import { ifValid, QedError } from '../../core/base/errors.ts';
import { parseManifest } from './manifest.ts';
import { readLocation } from './publish/location-mark.ts';
import { type ObjectStore } from './store/object-store.ts';

const HOUR_MS = 3_600_000;

/** How long a sole writer's archive may be silent, for each command that asks. */
export const SILENCE_MS_MAX = { rehearsal: HOUR_MS, backup: 24 * HOUR_MS } as const;

export interface Silence {
  /** `unknown` if the store does not tell the manifest's age. */
  readonly kind: 'too-long' | 'unknown';
  readonly message: string;
}

type Store = Pick<ObjectStore, 'name' | 'get' | 'time'>;

/**
 * Undefined if the manifest is recent, or need not be: only a sole writer rewrites an idle archive,
 * and nothing rewrites a backup. The age is by the store's clock, so this machine's may be wrong.
 */
export async function findSilence(store: Store, limitMs: number): Promise<Silence | undefined> {
  try {
    const { stored, use } = await readLocation(store);
    if (!stored || use.kind === 'backup') return undefined;
    if (!ifValid(() => parseManifest(stored.bytes))?.writer) return undefined;
    if (stored.ageMs === undefined) return unknown(store, 'its store does not tell');
    return stored.ageMs < limitMs ? undefined : await tooLong(store, stored.ageMs);
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
    return unknown(store, error.message);
  }
}

function unknown({ name }: Store, reason: string): Silence {
  const message = `whether the log still writes ${name}, because the age of its manifest is unknown: ${reason}`;
  return { kind: 'unknown', message };
}

async function tooLong(store: Store, ageMs: number): Promise<Silence> {
  const hours = Math.floor(ageMs / HOUR_MS);
  const age = hours >= 48 ? `${Math.floor(hours / 24)} days` : `${hours} ${hours === 1 ? 'hour' : 'hours'}`;
  const now = await store.time?.().catch(() => undefined);
  const date = now === undefined ? '' : `, at ${new Date(now - ageMs).toISOString().slice(0, 16)}Z`;
  const message = `${store.name} was last written ${age} ago${date}, which is expected only if the log is down`;
  return { kind: 'too-long', message };
}
