// The payloads on one disk or in the bucket, found by searching the stored bytes. Nothing is
// compressed in the simulation, so this does not depend on what an index or a manifest claims.
import { decodeColumnFile } from '../fixtures/column-files.ts';

/** Events have serial numbers, because their versions are unknown until they are acknowledged. */
export const payloadOf = (serial: number): string => `<event ${serial}>`;

export function serialsIn(bytes: Uint8Array): Set<number> {
  const text = Buffer.from(bytes).toString('latin1');
  return new Set(Array.from(text.matchAll(/<event (\d+)>/g), (match) => Number(match[1])));
}

export class Place {
  readonly name: string;
  readonly #onChange: () => void;
  /** The serial numbers in each payloads file or object. */
  readonly files = new Map<string, ReadonlySet<number>>();
  /**
   * The serial numbers in each column file. Column files reveal a payload, but are not a copy of
   * it.
   */
  readonly #columns = new Map<string, ReadonlySet<number>>();
  /** The offset of a flipped bit, and the serial numbers that it has made unreadable. */
  readonly #damaged = new Map<string, { readonly at: number; readonly serials: ReadonlySet<number> }>();
  /** The number of readable copies by serial number, which every step checks. */
  readonly #copies: number[] = [];

  constructor(name: string, onChange: () => void) {
    this.name = name;
    this.#onChange = onChange;
  }

  /** Records the present content of a file, or its deletion. */
  update(name: string, bytes: Uint8Array | undefined): void {
    if (name.endsWith('.columns')) this.#updateColumns(name, bytes);
    if (!name.includes('payloads')) return;
    this.#count(name, -1);
    // After a crash, opening cuts off the blocks that the database does not know, corrupt or not.
    if ((bytes?.length ?? 0) <= (this.#damaged.get(name)?.at ?? -1)) this.#damaged.delete(name);
    // A flipped bit hides a payload from the search, but does not remove it.
    const hidden = this.#damaged.get(name)?.serials ?? [];
    if (bytes) this.files.set(name, new Set([...serialsIn(bytes), ...hidden]));
    else this.files.delete(name);
    this.#count(name, 1);
    this.#onChange();
  }

  #updateColumns(name: string, bytes: Uint8Array | undefined): void {
    if (bytes?.length) this.#columns.set(name, serialsIn(Buffer.from(decodeColumnFile(bytes).texts.join())));
    else this.#columns.delete(name);
    this.#onChange();
  }

  /** The names of all files, including those of columns. */
  names(): string[] {
    return [...this.files.keys(), ...this.#columns.keys()];
  }

  /** The first column file that reveals the payload. */
  findInColumns(serial: number): string | undefined {
    for (const [name, serials] of this.#columns) if (serials.has(serial)) return name;
    return undefined;
  }

  hasIntact(serial: number): boolean {
    return (this.#copies[serial] ?? 0) > 0;
  }

  #count(name: string, change: 1 | -1): void {
    const damaged = this.#damaged.get(name)?.serials;
    for (const serial of this.files.get(name) ?? [])
      if (!damaged?.has(serial)) this.#copies[serial] = (this.#copies[serial] ?? 0) + change;
  }

  isDamaged(name: string): boolean {
    return this.#damaged.has(name);
  }

  markDamaged(name: string, at: number, serials: ReadonlySet<number>): void {
    this.#count(name, -1);
    this.#damaged.set(name, { at, serials });
    this.#count(name, 1);
    this.#onChange();
  }

  /** The first of these files with a readable copy. */
  findIntact(serial: number, names: Iterable<string> = this.files.keys()): string | undefined {
    for (const name of names)
      if (this.files.get(name)?.has(serial) && !this.#damaged.get(name)?.serials.has(serial)) return name;
    return undefined;
  }

  /** The first of these files with the payload's bytes, readable or not. */
  find(serial: number, names: Iterable<string> = this.files.keys()): string | undefined {
    for (const name of names) if (this.files.get(name)?.has(serial)) return name;
    return undefined;
  }
}
