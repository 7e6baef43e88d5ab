// The cases of `relate` that testutils/relations does not put to every caller.
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { NATIVE, signedLog, type SignedLog } from '../../../testutils/fixtures/signed-log.ts';
import { QedError } from '../base/errors.ts';
import { parseSignedSnapshot } from '../protocol/proofs/proof.ts';
import { type ProofSource } from './prefix-proof.ts';
import { ONE_KEY, relate, relateByProof, relateToTree } from './relate.ts';
import { headOf } from './snapshot-head.ts';

const honest = logOf(12);
const rewritten = logOf(12, 7);
const key = honest.trust.log;
const otherKey = signedLog([], { origin: 'example.org/next', seed: 2 }).trust.log;
const headAt = (log: SignedLog, size: number) => ({
  ...headOf(key, parseSignedSnapshot(log.signedSnapshot(size - 1))),
  key,
});
const underOtherKey = (log: SignedLog, size: number) => ({ ...headAt(log, size), origin: otherKey.name });
const unproven = (cause: string) => ({ kind: 'unproven', cause });

it('excuses a difference only between the standby key and another one', () => {
  const keys = { next: otherKey, past: [] };
  const standby = underOtherKey(rewritten, 5);
  expect(relate(keys, headAt(honest, 5), standby)).toEqual(unproven('standby'));
  expect(relate(keys, headAt(honest, 6), standby)).toEqual(unproven('standby'));
  expect(relate(keys, standby, headAt(honest, 5))).toEqual(unproven('standby'));
  expect(relate(keys, standby, headAt(honest, 4)).kind).toBe('shorter');
  expect(relate(keys, standby, underOtherKey(honest, 5)).kind).toBe('forked');
});

it('proves a fork of a past key even beyond its cut, unless that key is revoked', () => {
  const relationIf = (isRevoked: boolean) => {
    const past = [{ ...headAt(honest, 2), verifier: key, isRevoked }];
    return relate({ next: undefined, past }, headAt(honest, 5), headAt(rewritten, 5));
  };
  expect(relationIf(false)).toMatchObject({ evidence: { kind: 'split-view' } });
  expect(relationIf(true)).toEqual(unproven('revoked'));
});

it('does not blame a thief for a root that lies in a gap', async () => {
  const keys = { next: undefined, past: [{ ...headAt(honest, 8), verifier: key, isRevoked: true }] };
  const tree = { rootAt: () => Promise.resolve(undefined) };
  expect(await relateToTree(keys, headAt(honest, 5), underOtherKey(honest, 12), tree)).toEqual(
    unproven('proof'),
  );
});

describe('at a kept size of 2^k', () => {
  /** The log refuses the proof for the next size. */
  function ask(perfectRoot: NonNullable<ProofSource['perfectRoot']>) {
    const incremental = (start: number, end: number) =>
      start === 3
        ? Promise.resolve(rewritten.incremental(start, end))
        : Promise.reject(new QedError('forbidden', 'refused'));
    return relateByProof(
      ONE_KEY,
      headAt(honest, 4),
      headAt(rewritten, 12),
      { incremental, perfectRoot },
      NATIVE.hash,
    );
  }

  it('takes the root that a log claims only with a proof from it', async () => {
    expect((await ask(() => Promise.resolve(headAt(rewritten, 4).root))).kind).toBe('forked');
    for (const root of [headAt(honest, 4).root, new Uint8Array(32), undefined])
      expect(await ask(() => Promise.resolve(root))).toEqual(unproven('proof'));
  });

  it('does not take a programming error for a refusal', () =>
    expect(ask(() => Promise.reject(new TypeError('injected')))).rejects.toThrow('injected'));
});
