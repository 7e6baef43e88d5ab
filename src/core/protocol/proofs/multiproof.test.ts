// Tests bulk membership proofs from honest logs, and forgeries that must be rejected.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { labelledLog } from '../../../../testutils/fixtures/labelled-log.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { digestNear, NATIVE, signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { checkEventsQuery, MEMBERSHIPS_MAX } from './multiproof.ts';
import { membershipsQuery } from '../../verify/queries/membership.ts';
import { runOnResponse } from '../../../../testutils/fixtures/run-query.ts';

const seed = testSeed();

describe(`bulk membership, seed ${seed}`, () => {
  const log = signedLog([['a', 'x', 'b'].map(digestOf), ['a', 'c'].map(digestOf)]);
  const requested = ['c', 'z', 'a', 'b', 'a', 'y'].map(digestOf);
  const honest = log.memberships(requested);
  const verify = (json: unknown, eventDigests = requested) =>
    runOnResponse(membershipsQuery(eventDigests, NATIVE.hash), json, log.trust);

  it('returns the first version of each event', () => {
    expect(verify(honest).events.map((found) => found?.version ?? null)).toEqual([4, null, 0, 2, 0, null]);
    expect(honest.events.map(({ version }) => version)).toEqual([4, 2, 0]);
  });

  it('rejects a different query or a modified response', () => {
    const { events, tree } = honest;
    const forgeries: [string, unknown, Uint8Array[]?][] = [
      ['hyper-mismatch', honest, requested.slice(1)],
      ['hyper-mismatch', honest, requested.with(0, digestOf('z'))],
      ['hyper-mismatch', honest, requested.with(0, digestOf('b')).with(4, digestOf('b'))],
      ['query-mismatch', { ...honest, events: events.slice(1) }],
      ['query-mismatch', { ...honest, events: events.toSpliced(0, 0, events[0]!) }],
      ['query-mismatch', { ...honest, events: events.toReversed() }],
      ['history-mismatch', { ...honest, events: events.with(0, { ...events[0]!, time: 1 }) }],
      ['history-mismatch', { ...honest, events: events.with(0, { ...events[1]!, version: 4 }) }],
      ['history-mismatch', { ...honest, history: honest.history.slice(1) }],
      ['proof-malformed', { ...honest, tree: [...tree, 'leaf'] }],
      ['hyper-mismatch', { ...honest, tree: [...tree, 'empty'] }],
    ];
    expect(forgeries.map(([, json, eventDigests]) => codeOf(() => verify(json, eventDigests)))).toEqual(
      forgeries.map(([code]) => code),
    );
  });

  it('agrees with individual membership proofs', () => {
    const random = seededRandom(seed + 2);
    const { log: large, digests } = labelledLog(random, 40);
    const some = Array.from({ length: 200 }, () =>
      random.chance(0.7) ? random.pick(digests) : digestNear(random, random.pick(digests), random.below(256)),
    );
    const { events } = runOnResponse(
      membershipsQuery(some, NATIVE.hash),
      large.memberships(some),
      large.trust,
    );
    for (const [i, eventDigest] of some.entries()) {
      const { version, entry } = large.membership(eventDigest);
      expect(events[i]).toEqual(
        version === null ? null : expect.objectContaining({ version, eventDigest, time: entry!.time }),
      );
    }
  });
});

it('validates the query', () => {
  const many = (eventDigests: Uint8Array[]) => codeOf(() => checkEventsQuery(eventDigests));
  expect(many([])).toBe('bad-request');
  expect(many(Array.from({ length: MEMBERSHIPS_MAX + 1 }, () => digestOf('a')))).toBe('bad-request');
  expect(many([digestOf('a').subarray(1)])).toBe('digest-malformed');
});
