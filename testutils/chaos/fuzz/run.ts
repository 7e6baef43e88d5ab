// Feeds mutated responses to every function that reads untrusted data. Each input must either be
// rejected with a typed error or yield a result that matches the log.
import {
  formatIncremental,
  formatMembership,
  formatSignedSnapshot,
  formatSnapshot,
  parseIncremental,
  parseMembership,
  parseSignedSnapshot,
  parseSnapshot,
} from '../../../src/core/protocol/proofs/proof.ts';
import { checkEvents, decodeRecord, encodeRecord, NONCE_BYTES } from '../../../src/server/state/record.ts';
import { concat, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { seededRandom, type Random } from '../../fixtures/random.ts';
import { recordBytes } from '../../fixtures/records.ts';
import { NATIVE } from '../../fixtures/signed-log.ts';
import { noteTargets } from './notes.ts';
import { eventTargets } from './events.ts';
import { treeTargets } from './pages.ts';
import { evidenceTarget, savedTargets, verifierTargets } from './proofs.ts';
import { parserTarget, assertSound, type Target } from './target.ts';
import { createFixture } from './fixture.ts';

/** Counts by target and result code. */
export type FuzzCounts = ReadonlyMap<string, ReadonlyMap<string, number>>;

/** Throws on the first failure. The message identifies the input; the seed reproduces it. */
export function fuzzVerifier(seed: number, inputs: number): FuzzCounts {
  const targets = makeTargets(seededRandom(seed));
  const wheel = targets.flatMap((target) => Array.from({ length: target.weight }, () => target));
  const counts = new Map(targets.map(({ name }) => [name, new Map<string, number>()]));
  for (let input = 0; input < inputs; input++) {
    // Each input has its own random source, so that it can be repeated alone.
    const random = seededRandom(seed * 1_000_003 + input);
    const target = random.pick(wheel);
    const of = counts.get(target.name)!;
    const code = outcome(target, random, `seed ${seed}, input ${input}, ${target.name}`);
    of.set(code, (of.get(code) ?? 0) + 1);
  }
  return counts;
}

const INCOMPLETE = [
  'cosignatures-missing',
  'header-missing',
  'tenant-key-missing',
  'result-incomplete',
  'trust-outdated',
];

function outcome({ run, kinds, codes = [] }: Target, random: Random, where: string): string {
  try {
    run(random);
    return 'accepted';
  } catch (error) {
    if (error instanceof QedError && kinds.includes(error.kind)) return error.code;
    if (error instanceof QedError && [...INCOMPLETE, ...codes].includes(error.code)) return error.code;
    throw new Error(`${where}: incorrect result or unexpected error`, { cause: error });
  }
}

function makeTargets(random: Random): Target[] {
  const fixture = createFixture(random);
  const others = [
    ...[...fixture.memberships, ...fixture.incrementals].map(({ json }) => json),
    ...fixture.signed,
  ];
  const memberships = fixture.memberships.map(({ json }) => json);
  const parser = <Parsed>(
    parse: (json: unknown) => Parsed,
    format: (parsed: Parsed) => unknown,
    valid: readonly unknown[],
  ): Target => parserTarget(parse, format, valid, others);
  const parsers = [
    parser(
      parseSnapshot,
      formatSnapshot,
      fixture.signed.map(({ snapshot }) => snapshot),
    ),
    parser(parseSignedSnapshot, formatSignedSnapshot, fixture.signed),
    parser(parseMembership, formatMembership, memberships),
    parser(
      parseIncremental,
      formatIncremental,
      fixture.incrementals.map(({ json }) => json),
    ),
  ];
  return [
    ...verifierTargets(fixture, others),
    ...treeTargets(random),
    ...eventTargets(),
    evidenceTarget(fixture, others),
    ...savedTargets(fixture),
    ...noteTargets(fixture),
    ...parsers,
    recordTarget(random),
  ];
}

/** Replicated log records from peers. Their encoding must be canonical. */
function recordTarget(random: Random): Target {
  const records = Array.from({ length: 30 }, () => {
    const requests = Array.from({ length: 1 + random.below(3) }, () => {
      const events = Array.from({ length: 1 + random.below(3) }, () => random.bytes(random.below(30)));
      return {
        key: random.chance(0.5) ? random.bytes(16) : undefined,
        eventDigests: concat(...events.map((event) => NATIVE.hash.digest(event))),
        ...(random.chance(0.5) ? { labels: events.map(() => [`label ${random.below(9)}`]) } : {}),
        ...(random.chance(0.5) ? { events } : {}),
      };
    });
    return recordBytes({ time: random.below(1e9), requests });
  });
  return {
    name: 'decodeRecord',
    weight: 4,
    kinds: ['caller'],
    codes: ['upgrade-required'],
    run(source) {
      const bytes = source.pick(records).slice();
      for (let flips = source.below(4); flips > 0; flips--)
        bytes[source.below(bytes.length)]! ^= 1 << source.below(8);
      const sent = source.chance(0.8) ? bytes : bytes.subarray(0, source.below(bytes.length));
      const record = decodeRecord(sent);
      checkEvents(record, NATIVE.hash);
      const nonce = sent.subarray(9, 9 + NONCE_BYTES);
      const { payload } = encodeRecord(record, { since: record.since, nonce });
      assertSound(equalBytes(payload, sent), 'a record that can be written in two ways');
    },
  };
}
