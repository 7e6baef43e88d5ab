// A scenario runs one operation and reduces its result to a claim about the log: plain data that
// can be compared with the truth.
import { encodeHex, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { type Log, type LogName, type State, type TrueEvent } from './logs.ts';
import { type Network } from './proxy.ts';
import { isSame } from './is-same.ts';

/**
 * - `key`: only the public key is trusted.
 * - `pinned`: an early checkpoint was verified before, so consistency proofs are required.
 * - `fresh`: a witness policy and a maximum age, which only the current state satisfies.
 */
export type Profile = 'key' | 'pinned' | 'fresh';

export const MAX_AGE_MS = 600_000;
export const TIMEOUT_MS = 300;

export interface Context {
  readonly log: Log;
  readonly profile: Profile;
  readonly network: Network;
  /** A path that is unique to this run and does not exist yet. */
  readonly directory: string;
  /** A trust file that requires the witness. */
  readonly trustPath: string;
  /** Payloads to append, unique to this run. */
  readonly payloads: readonly string[];
  /** Collects the evidence that the operation produced. */
  readonly evidence: unknown[];
  /** Collects streamed events. They must be true even if the stream fails later. */
  readonly streamed: unknown[];
}

export interface Scenario {
  /** The SDK method or command, such as `client.add` or `qed client add`. */
  readonly operation: string;
  readonly variant?: string;
  /** Default: `open`. */
  readonly log?: LogName;
  readonly profiles: readonly Profile[];
  /** Resolves with the claim. Undefined or a QedError means that no success was reported. */
  readonly run: (context: Context) => Promise<object | undefined>;
  /** The claim that is true of a state. */
  readonly truth: (state: State, context: Context) => object;
}

export type Finding = 'false success' | 'false evidence' | 'crash';

/** Returns undefined if the claim equals one of the true claims. */
export function judgeClaim(claim: unknown, truths: readonly unknown[]): Finding | undefined {
  return truths.some((truth) => isSame(claim, truth)) ? undefined : 'false success';
}

export const digestOf = (payload: string): Uint8Array => nativeHash.digest(encodeUtf8(payload));

export function findEvent({ events }: State, payload: string): TrueEvent | undefined {
  const digest = encodeHex(digestOf(payload));
  return events.find((event) => event.digest === digest);
}

export function eventsOf({ events }: State, filter: (event: TrueEvent) => boolean = () => true) {
  return events
    .filter(filter)
    .map(({ version, time, digest, payload }) => ({ version, time, digest, payload }));
}

/** Newest first. */
export const labelledOf = (state: State, since = 0) =>
  eventsOf(state, ({ hasLabel, time }) => hasLabel && time >= since).toReversed();

export function membershipOf(state: State, payload: string, at = state.size - 1) {
  const version = findEvent(state, payload)?.version ?? null;
  return { exists: version !== null && version <= at, version, queryVersion: at };
}

export const headOf = ({ size, root }: State) => ({ size, root });

export const snapshotClaim = ({
  version,
  historyDigest,
}: {
  version: number;
  historyDigest: Uint8Array | string;
}) => ({
  size: version + 1,
  root: typeof historyDigest === 'string' ? historyDigest : encodeHex(historyDigest),
});

/** Any genuine checkpoint that includes a version is a true response to a request for it. */
export const covers = (
  { log }: Pick<Context, 'log'>,
  head: { size: number; root: string },
  version: number,
): boolean => head.size > version && log.states.some((state) => isSame(headOf(state), head));

/** The versions of the first `count` payloads of the run, if they were appended as requested. */
export const appended =
  (count: number, hasLabel = false) =>
  (state: State, { payloads }: Context) =>
    payloads.slice(0, count).map((payload) => {
      const event = findEvent(state, payload);
      return event?.hasLabel === hasLabel ? event.version : null;
    });
