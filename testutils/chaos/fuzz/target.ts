// The fuzz target interface and input generation.
import { isDeepStrictEqual } from 'node:util';
import { type ErrorKind } from '../../../src/core/base/errors.ts';
import { type Random } from '../../fixtures/random.ts';
import { unstableProxy, mutated, randomValue } from './values.ts';

/**
 * A function to fuzz. `run` makes an input and passes it to the function. It throws a plain error
 * if something false was accepted.
 */
export interface Target {
  readonly name: string;
  readonly weight: number;
  readonly kinds: readonly ErrorKind[];
  /** Expected errors of other kinds. */
  readonly codes?: readonly string[];
  readonly run: (random: Random) => void;
}

export function assertSound(condition: boolean, what: string): void {
  if (!condition) throw new Error(`accepted invalid input: ${what}`);
}

export function parserTarget<Parsed>(
  parse: (json: unknown) => Parsed,
  format: (parsed: Parsed) => unknown,
  valid: readonly unknown[],
  others: readonly unknown[],
): Target {
  return {
    name: format.name.replace('format', 'parse'),
    weight: 2,
    kinds: ['verification'],
    run(source) {
      const parsed = parse(input(source, source.pick(valid), others));
      assertSound(isDeepStrictEqual(parse(format(parsed)), parsed), 'a value that does not round-trip');
    },
  };
}

/**
 * Mostly an altered valid value. Sometimes one that changes while it is read, another valid value,
 * or a random one.
 */
export function input(random: Random, valid: unknown, others: readonly unknown[]): unknown {
  const kind = random.below(20);
  if (kind === 0) return randomValue(random);
  if (kind === 1) return unstableProxy(random, valid, random.pick(others));
  if (kind === 2) return random.pick(others);
  return mutated(random, valid, others);
}

export function withoutSignatures(json: unknown): string {
  return JSON.stringify(json, (name, value: unknown) =>
    name === 'checkpoint' && typeof value === 'string' ? value.slice(0, value.lastIndexOf('\n\n')) : value,
  );
}
