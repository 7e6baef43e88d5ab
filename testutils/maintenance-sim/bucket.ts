// The archive's object store, with outages, slow requests, and uploads that arrive after their
// writer has given up or crashed.
import { decodeCatalogPage, objectsOf, parseManifest } from '../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { type ObjectStore } from '../../src/server/archive/store/object-store.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { Lru } from '../../src/core/base/lru.ts';
import { sleep } from '../../src/core/base/sleep.ts';
import { memoryObjectStore, type StoreCall } from '../fakes/memory-object-store.ts';
import { type Random } from '../fixtures/random.ts';
import { Place } from './place.ts';

export type BucketFault = 'outage' | 'failing commits' | 'lost responses' | 'slow requests' | 'late uploads';

/** The current manifest. */
interface Published {
  readonly epoch: number;
  readonly purged: number;
  /** The objects that it references. */
  readonly names: readonly string[];
}

const LATENCY_MS_MAX = 30;
const SLOW_MS_MAX = 3_000;
export const LATE_MS_MAX = 10_000;

export class Bucket {
  readonly content = new Map<string, Uint8Array>();
  readonly place: Place;
  /** When each object arrived. */
  readonly storedAt = new Map<string, number>();
  fault: BucketFault | undefined;
  /** Fails the listing that only sweeps and repairs need. */
  failsSweeps = false;
  /** Runs before each request, which it may delay, or fail by rejecting. */
  beforeRequest: ((call: StoreCall) => Promise<void>) | undefined;
  locksCheckpoints = false;
  /** The objects that Object Lock retains. */
  readonly locked = new Set<string>();
  /** How far the bucket's clock is ahead of the nodes'. */
  aheadMs = 0;
  readonly #random: Random;
  /** Has no latency and no faults. */
  readonly #direct = memoryObjectStore(this.content);
  readonly #manifests = new Lru<Uint8Array, Published>(1);
  readonly #onChange: () => void;

  constructor(random: Random, onChange: () => void) {
    this.#random = random;
    this.#onChange = onChange;
    this.place = new Place('the archive', onChange);
  }

  published(): Published | undefined {
    const bytes = this.content.get(MANIFEST);
    return bytes && this.#manifests.get(bytes, () => this.#parse(bytes));
  }

  #parse(bytes: Uint8Array): Published {
    const manifest = parseManifest(bytes);
    const segments = manifest.catalog.flatMap((page) =>
      decodeCatalogPage(this.content.get(page.name)!, page),
    );
    const { epoch, purged } = manifest;
    return { epoch, purged, names: objectsOf({ ...manifest, segments }).map(({ name }) => name) };
  }

  delete(name: string): void {
    this.content.delete(name);
    this.place.update(name, undefined);
  }

  /** The client of one process. Requests that it sent before a crash still arrive. */
  connect(isRunning: () => boolean): ObjectStore {
    const client = memoryObjectStore(this.content);
    Object.assign(client, { locked: this.locked });
    client.onCall = (call) => (isRunning() ? this.#transmit(call) : 'lost');
    const observed = <Result>(name: string, write: Promise<Result>): Promise<Result> =>
      write.finally(() => {
        if (!this.storedAt.has(name) && this.content.has(name)) this.storedAt.set(name, Date.now());
        this.place.update(name, this.content.get(name));
        this.#onChange();
      });
    const { locksCheckpoints } = this;
    return {
      ...client,
      locksCheckpoints,
      time: async () => {
        const time = Date.now() + this.aheadMs;
        await this.beforeRequest?.({ method: 'time', name: '' });
        return time;
      },
      create: async (name, bytes) => {
        if (this.fault !== 'late uploads' || !isRunning() || !name.startsWith('payloads/'))
          return observed(name, client.create(name, bytes));
        const arrive = () => void observed(name, this.#direct.create(name, bytes));
        setTimeout(arrive, this.#random.below(LATE_MS_MAX));
        await sleep(this.#random.below(SLOW_MS_MAX));
        throw new QedError('unreachable', `the upload of ${name} timed out`);
      },
      swap: (name, bytes, tag) => observed(name, client.swap(name, bytes, tag)),
      remove: (name) => observed(name, client.remove(name)),
    };
  }

  async #transmit({ method, name }: StoreCall): Promise<'lost' | 'done' | undefined> {
    if (this.beforeRequest) await this.beforeRequest({ method, name });
    const isSlow = this.fault === 'slow requests' && this.#random.chance(0.3);
    await sleep(this.#random.below(isSlow ? SLOW_MS_MAX : LATENCY_MS_MAX));
    if (this.fault === 'outage' || (this.fault === 'failing commits' && method === 'swap')) return 'lost';
    if (this.failsSweeps && method === 'listOldVersions' && name === 'payloads/') return 'lost';
    return this.fault === 'lost responses' && this.#random.chance(0.2) ? 'done' : undefined;
  }
}
