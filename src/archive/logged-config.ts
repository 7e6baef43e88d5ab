// The retention policies and the tenant secret, read from verified entries. `private/state` has a
// copy, but it is unsigned, and only a scan of all entries shows that no hold was omitted.
import { concatAll, encodeHex } from '../crypto/encoding.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import { retentionEvent } from '../protocol/system-events/retention.ts';
import { readEvents, type ReplayedEvent } from '../replay/events.ts';
import { ENTRY_KIND_AT } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { tenantSecretIn, type PrivateSource } from './private-source.ts';
import { viewOf, type SyncState } from './sync-state.ts';

type Policy = SyncState['policies'][number];

const KINDS: readonly number[] = [KIND.retention, KIND['tenant-secret']];

/** A policy that cannot be decoded counts as a hold. */
export function policyOf({ version, time, kind, header, payload }: ReplayedEvent): Policy | undefined {
  if (kind !== KIND.retention || !payload) return undefined;
  const { hold = true, lifetimeMs = 0, minimumAgeMs = 0 } = retentionEvent.decode(payload) ?? {};
  return { version, time, tenantId: encodeHex(header.tenantId), hold, lifetimeMs, minimumAgeMs };
}

/** Reads each entry at most once. All sources must have the same history. */
export class LoggedConfig {
  readonly #known: Pick<SyncState, 'policies'> = { policies: [] };
  #secret: Uint8Array | undefined;
  #size = 0;

  /** Takes an event that was verified elsewhere, so that it need not be read again. */
  observe(event: ReplayedEvent): void {
    if (event.version !== this.#size) return;
    this.#size += 1;
    const policy = policyOf(event);
    if (policy) this.#known.policies.push(policy);
    if (event.kind === KIND['tenant-secret']) this.#secret ??= tenantSecretIn([event]);
  }

  /** Reads the entries before `to`. Returns false if `isOver` has interrupted it. */
  async scan({ tree, headers, hash }: PrivateSource, to: number, isOver = () => false): Promise<boolean> {
    if (this.#size >= to) return true;
    for await (const { name, entries } of tree.bundles(Math.floor(this.#size / TILE_WIDTH))) {
      const first = name.index * TILE_WIDTH;
      const unread = entries.slice(this.#size - first);
      if (unread.some((entry) => KINDS.includes(entry[ENTRY_KIND_AT]!)))
        for (const event of await readEvents(headers, hash, this.#size, concatAll(unread)))
          this.observe(event);
      else this.#size += unread.length;
      if (this.#size >= to || isOver()) break;
    }
    return this.#size >= to;
  }

  async policiesBefore(source: PrivateSource, version: number): Promise<LogView> {
    await this.scan(source, version);
    const { policies } = this.#known;
    if ((policies.at(-1)?.version ?? -1) < version) return viewOf(this.#known);
    return viewOf({ policies: policies.filter((policy) => policy.version < version) });
  }

  async secretBefore(source: PrivateSource, version: number): Promise<Uint8Array | undefined> {
    await this.scan(source, version, () => this.#secret !== undefined);
    return this.#secret;
  }
}
