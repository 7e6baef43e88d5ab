// The merge of several chains, compared with their sorted union.
import { seededRandom, testSeed, type Random } from '../../../../testutils/fixtures/random.ts';
import { seedCount } from '../../../../testutils/fixtures/seeds.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { type EventPage } from '../../verify/queries/query.ts';
import { mergePages } from './merge.ts';

/** Some pages are empty. */
async function* pagesOf(versions: readonly number[], random: Random): AsyncGenerator<EventPage> {
  const rest = versions.map((version) => ({ version }) as VerifiedEvent);
  while (rest.length > 0) yield await Promise.resolve({ events: rest.splice(0, random.below(5)) });
}

it.each(['asc', 'desc'] as const)(
  'yields each version once in %s order, wherever pages end',
  async (order) => {
    const random = seededRandom(testSeed());
    const all = [...Array(40).keys()];
    if (order === 'desc') all.reverse();
    for (let run = 0; run < seedCount(50); run++) {
      const chains = Array.from({ length: random.below(11) }, () => all.filter(() => random.chance(0.2)));
      const streams = chains.map((chain) => pagesOf(chain, random));
      const merged: number[] = [];
      for await (const { events } of mergePages(streams, order))
        merged.push(...events.map(({ version }) => version));
      expect(merged).toEqual(all.filter((version) => chains.some((chain) => chain.includes(version))));
    }
  },
);
