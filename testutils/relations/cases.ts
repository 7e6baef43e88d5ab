// The situations in which a kept checkpoint meets a log, for every kept size from 1 to 33.
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { emptyRoot } from '../../src/core/trees/history/merkle.ts';
import { trustKey, type TrustRoot } from '../../src/core/verify/trust.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { signedLog, type SignedLog } from '../fixtures/signed-log.ts';

/** A log at one of its sizes. Each event is a batch, so that every size has a checkpoint. */
export interface View {
  readonly log: SignedLog;
  readonly size: number;
}

export interface Case {
  readonly kept: View;
  readonly shown: View;
  readonly trust: TrustRoot;
  readonly spoilsProofs?: boolean;
}

export const KEPT_SIZES = Array.from({ length: 33 }, (_, at) => at + 1);
/** More than twice 32, so that the newest snapshot's audit path shows the root of no kept size. */
const SIZE_MAX = 66;

const events = Array.from({ length: SIZE_MAX }, (_, at) => payloadRequest([`event ${at}`]));
const honest = signedLog(events);
const continued = signedLog(events, { origin: 'example.org/next', seed: 2 });
const branches = KEPT_SIZES.map((size) =>
  signedLog([...events.slice(0, size - 1), payloadRequest(['other'])]),
);

export const FIRST_TRUST = trustKey(honest.trust.log);

const genuine = (size: number): View => ({ log: honest, size });
/** A view whose last event is not in the honest log. */
const diverged = (size: number): View => ({ log: branches[size - 1]!, size });

function underOneKey(kept: View, sizes: readonly number[]): Case[] {
  return sizes.map((size) => ({ kept, shown: genuine(size), trust: FIRST_TRUST }));
}

function afterRecovery(kept: View, cuts: readonly number[], isRevoked: boolean): Case[] {
  return cuts.map((size) => {
    const root = honest.snapshots[size - 1]?.historyDigest ?? emptyRoot(nativeHash);
    const past = [{ verifier: honest.trust.log, size, root, isRevoked }];
    const trust = { ...trustKey(continued.trust.log), past };
    return { kept, shown: { log: continued, size: kept.size + 3 }, trust };
  });
}

export const SITUATIONS = {
  honest: (size) => underOneKey(genuine(size), [size, size + 1, SIZE_MAX]),
  shorter: (size) => underOneKey(genuine(size), size > 1 ? [size - 1] : []),
  rewritten: (size) => underOneKey(diverged(size), [size, size + 1, SIZE_MAX]),
  'invalid proof': (size) =>
    underOneKey(genuine(size), [SIZE_MAX]).map((one) => ({ ...one, spoilsProofs: true })),
  recovered: (size) => afterRecovery(genuine(size), [size], false),
  'recovered, with loss': (size) => afterRecovery(diverged(size), [size - 1], false),
  'recovered, and rewritten': (size) => afterRecovery(diverged(size), [size + 1], false),
  revoked: (size) => afterRecovery(genuine(size), [size + 1], true),
  'revoked, forged before the cut': (size) => afterRecovery(diverged(size), [size, size + 1], true),
  'revoked, forged after the cut': (size) => afterRecovery(diverged(size), [size - 1], true),
} satisfies Record<string, (size: number) => readonly Case[]>;

export type Situation = keyof typeof SITUATIONS;
