// A model of a log and its bucket, and the invariants that publishing must keep. An object is the
// JSON list of the versions whose payloads it contains.
import {
  decodeCatalogPage,
  parseManifest,
  type Manifest,
  type Part,
} from '../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { type Effect } from '../../src/server/archive/publish/effects.ts';
import { decodeJson } from '../../src/core/crypto/encoding.ts';
import { versionsFrom } from '../../src/server/state/payloads.ts';

export class Violation extends Error {}

export function check(holds: unknown, violation: string): asserts holds {
  if (!holds) throw new Violation(violation);
}

export class World {
  size = 1;
  /** The version of the erasure, by erased version. */
  readonly erasedBy = new Map<number, number>();
  /** Only the bucket has the versions below this. */
  evicted = 0;
  floor = 0;
  hasRolledBack = false;
  readonly objects = new Map<string, Uint8Array>();
  /** The current manifest is the last. As in S3, a rollback also restores the tag. */
  readonly manifests: { bytes: Uint8Array; tag: string; parsed: Manifest }[] = [];
  readonly #pages = new Map<string, Part[]>();

  get manifest(): Manifest | undefined {
    return this.manifests.at(-1)?.parsed;
  }

  isErased(version: number, size: number): boolean {
    return (this.erasedBy.get(version) ?? Infinity) < size;
  }

  payloadsIn(name: string): number[] | undefined {
    const bytes = this.objects.get(name);
    return bytes && (decodeJson(bytes) as number[]);
  }

  /** `applied` is the size of the writer's log. */
  execute({ name, args }: Effect, applied: number): unknown {
    switch (name) {
      case 'get': {
        const bytes = this.objects.get(args[0]);
        return args[0] === MANIFEST ? this.manifests.at(-1) : bytes && { bytes, tag: '' };
      }
      case 'create':
        return Boolean(this.objects.set(args[0], args[1]));
      case 'swap': {
        const [, bytes, expected] = args;
        if (this.manifests.at(-1)?.tag !== expected) return undefined;
        const tag = Buffer.from(bytes.subarray(-64)).toString();
        this.manifests.push({ bytes, tag, parsed: parseManifest(bytes) });
        this.checkInvariants();
        return tag;
      }
      case 'remove':
        this.objects.delete(args[0]);
        this.checkInvariants();
        return true;
      case 'list':
        return [...this.objects.keys()];
      case 'listDeleted':
        return [];
      case 'checkWritable':
      case 'readOwnWrites':
      case 'saveOwnWrites':
        return undefined;
      case 'readFloor':
        return this.floor;
      case 'raiseFloor':
        return void (this.floor = Math.max(this.floor, args[0]));
      case 'isPrefix':
        return args[0].size <= applied;
      case 'hasEvicted':
        return this.evicted > 0;
    }
  }

  rollBack(writes: number): void {
    if (writes >= this.manifests.length) return;
    this.manifests.length -= writes;
    this.hasRolledBack = true;
    this.checkInvariants();
  }

  /** `floor` was read before the manifest. */
  evict(floor: number): void {
    const { manifest } = this;
    if (manifest && manifest.floor <= floor && floor <= manifest.sequence)
      this.evicted = Math.max(this.evicted, manifest.catalog.at(-1)?.end ?? 0);
  }

  checkInvariants(): void {
    const names = [...this.objects.keys()].filter((name) => name.startsWith('entries/'));
    const stored = new Set(names.flatMap((name) => this.payloadsIn(name)!));
    for (const version of versionsFrom(0, this.evicted))
      check(stored.has(version) || this.erasedBy.has(version), 'an evicted payload is lost');
    const { manifest } = this;
    // Below the floor, every node knows that the archive needs repair.
    if (!manifest || manifest.sequence < this.floor) return;
    check((manifest.catalog.at(-1)?.end ?? 0) >= this.evicted, 'the manifest omits an evicted segment');
    for (const { name } of [...manifest.catalog, ...manifest.snapshots.flatMap(({ parts }) => parts)])
      check(this.objects.has(name), 'a referenced object is missing');
    for (const page of manifest.catalog) {
      if (!this.#pages.has(page.name))
        this.#pages.set(page.name, decodeCatalogPage(this.objects.get(page.name)!, page));
      for (const part of this.#pages.get(page.name)!) this.#checkPart(part, manifest.purged);
    }
    // The floor does not protect the tail, which the next takeover uploads again.
    if (!this.hasRolledBack) for (const part of manifest.tail) this.#checkPart(part, manifest.size);
  }

  #checkPart({ first, end, objects }: Part, purged: number): void {
    const payloads = this.payloadsIn(objects[0]!.name);
    check(payloads, 'a referenced object is missing');
    for (const version of versionsFrom(first, end - first)) {
      if (payloads.includes(version))
        check(!this.isErased(version, purged), 'an erased payload is published');
      else check(this.erasedBy.has(version), 'a published payload is lost');
    }
  }
}
