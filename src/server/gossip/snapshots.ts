// Distributes signed snapshots over gossip, one topic per log. Each message is one line of
// canonical JSON.
//
// The topic is `qed/snapshots/v1/<origin>`. A message is forwarded if it is signed by the signing
// key and is one of:
// - a new snapshot;
// - a conflicting snapshot for a known version, which is evidence of a fork;
// - a periodic repeat of the latest snapshot, which serves as a heartbeat;
// - a known snapshot with more cosignatures. Otherwise an attacker could suppress them by relaying
//   the snapshot early. Members lack the cosigners' keys and cannot detect forged cosignatures, so
//   both the number of such messages per author and the number of authors are limited.
//
// A starting node must discover what the log has already signed, so each member sends its latest
// snapshot to new peers on a separate topic, `qed/heads/v1/…`. It is separate so that agents
// cannot mistake an old snapshot for a heartbeat.
import {
  formatSignedSnapshot,
  parseSignedSnapshot,
  type SignedSnapshot,
} from '../../core/protocol/proofs/proof.ts';
import { contradict, Recent } from '../../core/protocol/snapshot-conflicts.ts';
import { checkSignedSnapshot, type Primitives, type Trust } from '../../core/protocol/proofs/verify.ts';
import { decodeUtf8, encodeUtf8, decodeJson } from '../../core/crypto/encoding.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Gossip, type Message, type Verdict } from './gossip.ts';

/** A received snapshot with a valid log signature. */
export interface Received {
  /**
   * - new: the state was not known before.
   * - repeated: a known state again, perhaps with more cosignatures.
   * - conflict: `other` has the same version, and both cannot be true.
   */
  readonly kind: 'new' | 'repeated' | 'conflict';
  readonly signedSnapshot: SignedSnapshot;
  readonly other: SignedSnapshot | undefined;
  readonly author: string;
}

export interface SnapshotsOptions {
  readonly trust: Trust;
  readonly primitives: Primitives;
  /** Monotonic time in milliseconds. */
  readonly now: () => number;
  readonly receive: (received: Received) => void;
  /** The latest snapshots from other sources than gossip. They are sent to peers too. */
  readonly heads?: Heads;
}

export type Heads = () => readonly (SignedSnapshot | undefined)[];

/** Minimum interval between forwarded repeats of the latest snapshot. */
const REPEAT_MS = 1_000;
/** Delay before sending to a new peer, which cannot receive messages immediately. */
const SEND_HEAD_DELAY_MS = 250;
/** Agents resend their heads, which reveals a split view even if the log does not gossip. */
const RESEND_HEAD_MS = 10_000;
/**
 * Anyone can append signature lines, and stores keep the first copy. A page of 256 snapshots must
 * still fit in a request or response of 4 MiB.
 */
export const SNAPSHOT_BYTES_MAX = 16_000;
/** Number of versions cached. */
const KNOWN_MAX = 4_096;
/** Snapshots cached per version. Two are enough to prove a fork. */
const STATES_MAX = 4;
/** Maximum authors that may add cosignatures to one snapshot. */
const AUTHORS_MAX = 16;

interface CachedSnapshot {
  signedSnapshot: SignedSnapshot;
  line: string;
  receivedAt: number;
  /** When each author last added cosignatures. */
  readonly cosignedAt: Map<string, number>;
}

export function snapshotTopic(log: Verifier): string {
  return `qed/snapshots/v1/${log.name}`;
}

function headTopic(log: Verifier): string {
  return `qed/heads/v1/${log.name}`;
}

interface HeadOptions extends Pick<SnapshotsOptions, 'trust' | 'primitives'> {
  readonly receive: (head: SignedSnapshot, author: string) => void;
}

/** Subscribes to each peer's latest snapshot. Returns an unsubscribe function. */
export function subscribeHeads(
  gossip: Gossip,
  { trust: { log }, primitives, receive }: HeadOptions,
): () => void {
  const headOf = ({ data }: Message) => parseLine(decodeUtf8(data) ?? '');
  return gossip.subscribe(headTopic(log), {
    validate(message) {
      checkSignedSnapshot(headOf(message), { log }, primitives);
      return 'accept';
    },
    receive: (message) => receive(headOf(message), message.author),
  });
}

export function formatLine(signedSnapshot: SignedSnapshot): string {
  return JSON.stringify(formatSignedSnapshot(signedSnapshot));
}

/** Throws if `formatLine` would have written it differently. Does not verify anything. */
export function parseLine(text: string): SignedSnapshot {
  const json = decodeJson(text);
  if (json === undefined) throw new QedError('proof-malformed', 'the signed snapshot is not valid JSON');
  const signedSnapshot = parseSignedSnapshot(json);
  if (formatLine(signedSnapshot) !== text) {
    throw new QedError('proof-malformed', 'the signed snapshot is not canonically encoded');
  }
  return signedSnapshot;
}

export function joinSnapshots(gossip: Gossip, options: SnapshotsOptions) {
  const { trust, primitives, now, receive, heads = () => [] } = options;
  const topic = snapshotTopic(trust.log);
  const known = new Recent<readonly CachedSnapshot[]>(KNOWN_MAX);
  let newest: SignedSnapshot | undefined;
  let isClosed = false;
  /** The result of `validate` for each message, which `receive` needs afterwards. */
  const validated = new WeakMap<Message, Received>();

  /** Returns a known state that contradicts this one, or undefined. */
  function remember(signedSnapshot: SignedSnapshot, line: string): SignedSnapshot | undefined {
    const { version } = signedSnapshot.snapshot;
    const others = (known.get(version) ?? []).filter((one) => contradict(one.signedSnapshot, signedSnapshot));
    known.set(version, [...others, { signedSnapshot, line, receivedAt: now(), cosignedAt: new Map() }]);
    if (version > (newest?.snapshot.version ?? -1)) newest = signedSnapshot;
    return others[0]?.signedSnapshot;
  }

  async function sendHeads(): Promise<void> {
    if (isClosed) return;
    const lines = new Set([newest, ...heads()].flatMap((one) => (one ? [formatLine(one)] : [])));
    await Promise.all([...lines].map((line) => gossip.publish(headTopic(trust.log), encodeUtf8(line))));
  }

  gossip.onListener(() => {
    // If this message is lost, the peer receives the next one.
    setTimeout(() => void sendHeads().catch(() => undefined), SEND_HEAD_DELAY_MS).unref();
  });

  const resend =
    options.heads && setInterval(() => void sendHeads().catch(() => undefined), RESEND_HEAD_MS).unref();

  /** Whether a copy of a known snapshot should be forwarded. */
  function shouldForward(
    found: CachedSnapshot,
    { snapshot, checkpoint }: SignedSnapshot,
    author: string,
  ): boolean {
    const { cosignedAt, receivedAt } = found;
    const hasNewSignatures = checkpoint
      .split('\n')
      .some((signature) => !found.signedSnapshot.checkpoint.includes(signature));
    const before = cosignedAt.get(author);
    if (hasNewSignatures && before === undefined && cosignedAt.size < AUTHORS_MAX) {
      cosignedAt.set(author, now());
      return true;
    }
    // Messages with new cosignatures are throttled per author, regardless of other authors' copies.
    const isDue = now() - ((hasNewSignatures ? before : undefined) ?? receivedAt) >= REPEAT_MS;
    if (snapshot.version < newest!.snapshot.version || !isDue) return false;
    if (before !== undefined) cosignedAt.set(author, now());
    return true;
  }

  function validate(message: Message): Verdict {
    const { author } = message;
    if (message.data.length > SNAPSHOT_BYTES_MAX) return 'ignore';
    const line = decodeUtf8(message.data);
    if (line === undefined) return 'reject';
    const signedSnapshot = parseLine(line);
    const states = known.get(signedSnapshot.snapshot.version) ?? [];
    const found = states.find((one) => !contradict(one.signedSnapshot, signedSnapshot));
    if (found?.line !== line) checkSignedSnapshot(signedSnapshot, { log: trust.log }, primitives);
    if (found) {
      if (!shouldForward(found, signedSnapshot, author)) return 'ignore';
      Object.assign(found, { signedSnapshot, line, receivedAt: now() });
      validated.set(message, { kind: 'repeated', signedSnapshot, other: undefined, author });
      return 'accept';
    }
    if (states.length >= STATES_MAX) return 'ignore';
    const other = remember(signedSnapshot, line);
    const kind = other === undefined ? 'new' : 'conflict';
    validated.set(message, { kind, signedSnapshot, other, author });
    return 'accept';
  }

  const unsubscribe = gossip.subscribe(topic, {
    validate,
    receive(message) {
      const received = validated.get(message);
      if (received) receive(received);
    },
  });

  return {
    /** Resolves with the number of recipients. */
    publish: async (signedSnapshot: SignedSnapshot): Promise<number> => {
      const line = formatLine(signedSnapshot);
      remember(signedSnapshot, line);
      return gossip.publish(topic, encodeUtf8(line));
    },
    close: () => {
      isClosed = true;
      clearInterval(resend);
      unsubscribe();
    },
  };
}
