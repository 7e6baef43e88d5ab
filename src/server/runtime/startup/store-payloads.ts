// Decides whether a node stores payloads. Without the flag, a node takes the setting of its last
// start, else that of its cluster, else that which its restored events show. A wrong guess would
// either discard payloads or store confidential ones, so the node asks if the evidence is unclear.
import { reasonOf, usage } from '../../../core/base/errors.ts';
import { type Logger } from '../../../core/base/logger.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { HEADER_STORED_AT } from '../../../core/protocol/header.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type Entries } from '../../storage/segments/entries.ts';
import { type EngineOpener } from './data-directory.ts';
import { readIdentity, type Identity } from './identity.ts';

interface StorePayloadsOptions {
  /** The data directory. */
  readonly path: string;
  /** The flag, if it was given. */
  readonly storePayloads?: boolean | undefined;
  readonly logger: Logger;
}

type HeaderReader = Pick<Entries, 'size' | 'kind' | 'header' | 'loadHeaders'>;

/** How many client events without a payload show that the log stores none: ten full batches. */
const SAMPLE_EVENTS = 100_000;
/** Aligned to this, a read never reaches further back than its own bundle, such as into a gap. */
const LOAD_VERSIONS = 256;
const HINT = 'Run qed start with --no-store-payloads or --store-payloads. The node remembers the choice.';

/**
 * Returns the final value of `identity.keepsEvents`. Call before the identity is saved.
 * `ownEntries` is undefined unless the directory had its events before this start.
 */
export async function resolveStorePayloads(
  identity: Identity,
  { digestsOnly }: Pick<EngineOpener, 'digestsOnly'>,
  ownEntries: HeaderReader | undefined,
  { path, storePayloads, logger }: StorePayloadsOptions,
): Promise<boolean> {
  async function inherit(): Promise<boolean> {
    if (await digestsOnly?.read()) return false;
    return identity.inheritedKeepsEvents ?? (!ownEntries || (await storesPayloads(ownEntries)));
  }

  const before = readIdentity(path)?.keepsEvents;
  const configured = storePayloads ?? before;
  const keepsEvents = configured ?? (await inherit());
  if (configured === undefined && !keepsEvents)
    logger.warn('this log stores no payloads, so this node logs only digests; --store-payloads changes that');
  if (keepsEvents !== (before ?? true)) await digestsOnly?.write(!keepsEvents);
  // A new epoch lacks the setting. A mere restart must succeed while etcd is down.
  else if (!keepsEvents)
    await digestsOnly?.write(true).catch((error: unknown) => {
      logger.warn(`cannot record --no-store-payloads for new nodes: ${reasonOf(error)}`);
    });
  return keepsEvents;
}

/** Judges by the newest client events, because no entry or archive object holds the setting. */
async function storesPayloads(entries: HeaderReader): Promise<boolean> {
  let unstored = 0;
  for (let end = entries.size; end > 0 && unstored < SAMPLE_EVENTS;) {
    const count = end % LOAD_VERSIONS || LOAD_VERSIONS;
    const stored = await storedFlags(entries, versionsFrom(end - count, count));
    if (unstored === 0 && stored.at(-1)) return true;
    // Either the setting was changed, or a client sent only digests.
    if (stored.includes(true)) throw unclear('its newest event has none, but earlier ones do');
    unstored += stored.length;
    end -= count;
  }
  return unstored === 0;
}

/** For each client event among the versions, whether its payload was stored. */
async function storedFlags(entries: HeaderReader, versions: readonly number[]): Promise<boolean[]> {
  try {
    return await entries.loadHeaders(versions, () =>
      versions
        .filter((version) => entries.kind(version) === KIND.client)
        .map((version) => entries.header(version)[HEADER_STORED_AT] === 1),
    );
  } catch (error) {
    throw unclear(reasonOf(error));
  }
}

function unclear(reason: string): Error {
  return usage(`cannot tell whether this log stores payloads: ${reason}`, { hint: HINT });
}
