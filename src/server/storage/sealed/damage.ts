// The error for a missing or corrupt block. It makes a request unavailable: it never stops a node,
// and never means that an event is erased or absent.
import { describeVersions } from '../../../core/base/describe-versions.ts';
import { QedError } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';

/** The changes to a file that neither a failing disk nor a crash explains. */
export const TAMPERINGS = ['edited', 'deleted'] as const;

export interface Damage {
  /** The name of the local file or of the object in the archive. */
  readonly name: string;
  readonly kind: 'entries' | 'payloads';
  /** The affected versions are within [first, end). */
  readonly first: number;
  readonly end: number;
  /** What someone has done to the file. Undefined if the damage may be decay. */
  readonly tampering?: (typeof TAMPERINGS)[number] | undefined;
}

export class DamageError extends QedError {
  readonly damage: Damage;

  constructor({ name, kind, first, end, tampering }: Damage, reason: string) {
    super('block-damaged', `cannot read ${describeVersions(first, end - 1)} from ${name}: ${reason}`, {
      hint: 'Retry, or use another node or copy. Nodes repair their files from a peer or the archive.',
    });
    this.damage = { name, kind, first, end, ...(tampering && { tampering }) };
  }
}

/** Reports any failure of `decode` as damage. */
export function decoding<Value>(damage: Damage, decode: () => Value): Value {
  try {
    return decode();
  } catch (error) {
    if (error instanceof DamageError) throw error;
    throw new DamageError(damage, String(fieldOf(error, 'message')));
  }
}

/** Runs the task for every item, and only then throws the first damage that it met. */
export async function despiteDamage<Item>(
  items: Iterable<Item> | AsyncIterable<Item>,
  task: (item: Item) => Promise<void>,
): Promise<void> {
  const found = new Findings();
  for await (const item of items) await task(item).catch(found.add);
  found.throwFirst();
}

/** The result of a read, or undefined if it meets damage. */
export async function unlessDamaged<Value>(read: () => Value | Promise<Value>): Promise<Value | undefined> {
  try {
    return await read();
  } catch (error) {
    if (error instanceof DamageError) return undefined;
    throw error;
  }
}

/** Like `unlessDamaged`, for a synchronous read. */
export function unlessDamagedSync<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch (error) {
    if (error instanceof DamageError) return undefined;
    throw error;
  }
}

/** Keeps the first damage of a check that must continue, and so find all edited payloads. */
export class Findings {
  #first: DamageError | undefined;

  readonly add = (error: unknown): void => {
    if (!(error instanceof DamageError)) throw error;
    this.#first ??= error;
  };

  attempt(check: () => void): void {
    try {
      check();
    } catch (error) {
      this.add(error);
    }
  }

  throwFirst(): void {
    if (this.#first) throw this.#first;
  }
}
