// Fuzz targets for bulk membership proofs.
import { isDeepStrictEqual, types } from 'node:util';
import { formatTree, parseMemberships, readTree } from '../../../src/core/protocol/proofs/multiproof.ts';
import { labelledLog } from '../../fixtures/labelled-log.ts';
import { type Random } from '../../fixtures/random.ts';
import { digestNear, NATIVE, signedLog } from '../../fixtures/signed-log.ts';
import { input, parserTarget, assertSound, withoutSignatures, type Target } from './target.ts';
import { membershipsQuery } from '../../../src/core/verify/queries/membership.ts';
import { runOnResponse } from '../../fixtures/run-query.ts';
import { formatMemberships } from '../../fixtures/responses.ts';
import { guarded } from '../../../src/core/protocol/proofs/proof.ts';

/**
 * Uses two sizes of one log, so that mutations can splice stale
 * data into a newer response.
 */
export function treeTargets(source: Random): Target[] {
  const { log, batches, digests } = labelledLog(source, 24);
  const logs = [signedLog(batches.slice(0, 16)), log];
  const { trust } = log;
  const many = logs.flatMap((one) =>
    [1, 2, 6, 20].map((count) => {
      const eventDigests = Array.from({ length: count }, () => {
        const near = digestNear(source, source.pick(digests), source.below(256));
        return source.chance(0.7) ? source.pick(digests) : near;
      });
      return { eventDigests, json: one.memberships(eventDigests) };
    }),
  );
  const responses = many.map(({ json }) => json);
  const honest = new Set(responses.map(withoutSignatures));
  const checkOnlyOne = (candidate: unknown, normal: (candidate: unknown) => unknown): void => {
    if (!types.isProxy(candidate))
      assertSound(honest.has(withoutSignatures(normal(candidate))), 'a forged response');
  };
  const first = (digest: Uint8Array, end: number): number | undefined => {
    const version = digests.findIndex((one) => isDeepStrictEqual(one, digest));
    return version < 0 || version > end ? undefined : version;
  };
  return [
    {
      name: 'membershipsQuery',
      weight: 6,
      kinds: ['verification'],
      run(random) {
        const { eventDigests, json } = random.pick(many);
        const candidate = input(random, json, responses);
        const { signedSnapshot, events } = runOnResponse(
          membershipsQuery(eventDigests, NATIVE.hash),
          candidate,
          trust,
        );
        assertSound(
          isDeepStrictEqual(
            events.map((event) => event?.version),
            eventDigests.map((digest) => first(digest, signedSnapshot.snapshot.version)),
          ),
          'memberships',
        );
        checkOnlyOne(candidate, (one) => formatMemberships(parseMemberships(one)));
      },
    },
    parserTarget(
      (json) => guarded(() => readTree(json, 'tree')),
      formatTree,
      responses.map(({ tree }) => tree),
      responses,
    ),
  ];
}
