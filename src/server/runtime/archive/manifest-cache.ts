// How a node that does not write the archive learns its progress. There is no timer, so the node
// sends no requests to the store while nothing asks.
import { openManifest } from '../../archive/manifest.ts';
import { MANIFEST } from '../../archive/object-names.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { type NodeContext } from '../node.ts';

export interface Progress {
  /** The number of archived entries. */
  readonly size: number;
  /** The version below which all erasures are applied to the archive. */
  readonly purged: number;
}

interface ManifestCacheOptions extends Pick<NodeContext, 'logger'> {
  readonly store: ObjectStore;
  readonly key: Verifier;
  /** Counts from the end of a read, even of one that failed. */
  readonly maxAgeMs: number;
}

const NO_PROGRESS: Progress = { size: 0, purged: 0 };

export class ManifestCache {
  readonly #options: ManifestCacheOptions;
  #progress = NO_PROGRESS;
  #isReading = false;
  #staleAt = 0;

  constructor(options: ManifestCacheOptions) {
    this.#options = options;
  }

  /** As of the last read. */
  get progress(): Progress {
    return this.#progress;
  }

  /** Starts a read, and does not wait for it. */
  refreshIfStale(): void {
    if (!this.#isReading && performance.now() >= this.#staleAt) void this.#refresh();
  }

  async #refresh(): Promise<void> {
    const { store, key, logger, maxAgeMs } = this.#options;
    this.#isReading = true;
    try {
      const stored = await store.get(MANIFEST);
      this.#progress = stored ? openManifest(stored.bytes, [key]) : NO_PROGRESS;
    } catch (error) {
      // Gateways and relays delete their copies of archived events, so claim none when in doubt.
      this.#progress = NO_PROGRESS;
      logger.debug({ err: error }, `cannot read the manifest of ${store.name}`);
    }
    this.#isReading = false;
    this.#staleAt = performance.now() + maxAgeMs;
  }
}
