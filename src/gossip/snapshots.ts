// Distributes signed snapshots over gossip, one topic per log. Each message is one line of
// canonical JSON.
//
// The topic is `qed/snapshots/v1/<origin>` and is unaffected by key rotation. A message is
// forwarded if it is signed by the log's key and is one of:
// - a new snapshot;
// - a conflicting snapshot for a known version, which is evidence of a fork;
// - a periodic repeat of the latest snapshot, which serves as a heartbeat;
// - a known snapshot with more cosignatures. Otherwise an attacker could suppress them by relaying
//   the snapshot early. Members lack the cosigners' keys and cannot detect forged cosignatures, so
//   both the number of such messages per author and the number of authors are limited.
//
// A starting node must discover what the log has already signed, so each member sends its latest
// snapshot to new peers on a separate topic, `qed/heads/v1/…`. It is separate so that agents
// cannot mistake an old snapshot for a heartbeat. A second line lists the key rotations, because
// a rolled-back node, or an agent that is shown a fork, may not know the current key.
import { formatSignedSnapshot, parseSignedSnapshot, type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { contradict, Recent } from '../protocol/snapshot-conflicts.ts';
import { isCurrent, type Primitives, type Trust } from '../protocol/proofs/verify.ts';
import { openRotations, rotationsJson } from '../protocol/system-events/rotation.ts';
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { keyAfter, rotationsOf, type LoggedRotation } from '../crypto/log-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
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
  /** The message as it was received, without a newline. */
  readonly line: string;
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

export interface Snapshots {
  /** Resolves with the number of recipients. */
  readonly publish: (signedSnapshot: SignedSnapshot) => Promise<number>;
  readonly close: () => void;
}

/** Minimum interval between forwarded repeats of the latest snapshot. */
const REPEAT_MS = 1_000;
/** Delay before sending to a new peer, which cannot receive messages immediately. */
const SEND_HEAD_DELAY_MS = 250;
/**
 * Peers that were connected before a rotation ignore the new key until they receive a head. Agents
 * always resend their heads, which reveals a split view even if the log does not gossip.
 */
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
/** Number of the latest rotations that accompany a head. Bounds its size and verification cost. */
const HEAD_ROTATIONS_MAX = 16;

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

/** Subscribes to each peer's latest snapshot. Returns an unsubscribe function. */
export function subscribeHeads(
  gossip: Gossip,
  { trust, primitives, receive, onRotations }: Pick<SnapshotsOptions, 'trust' | 'primitives'> & HeadReceiver,
): () => void {
  const linesOf = ({ data }: Message): readonly string[] => (decodeUtf8(data) ?? '').split('\n');

  function readRotations(chain = '{}'): readonly LoggedRotation[] {
    const json: unknown = JSON.parse(chain);
    const list = fieldOf(json, 'rotations');
    if (!Array.isArray(list) || list.length > HEAD_ROTATIONS_MAX) return [];
    return openRotations(json, primitives.verify);
  }

  /** Undefined unless signed by the node's key, or by a key that has replaced it. */
  function read(message: Message): readonly [SignedSnapshot, readonly LoggedRotation[]] | undefined {
    const [line = '', chain] = linesOf(message);
    const head = parseLine(line);
    if (isByLog(head, trust.log, primitives)) return [head, []];
    const rotations = readRotations(chain);
    return isByLog(head, keyAfter(trust.log, rotations), primitives) ? [head, rotations] : undefined;
  }

  /**
   * The rotations whose new key has signed the head or the next rotation. Never throws, since nodes
   * forward unread lists.
   */
  function rotationsInUse(message: Message): readonly LoggedRotation[] {
    const [line = '', chain] = linesOf(message);
    try {
      const rotations = readRotations(chain);
      const last = rotations.at(-1);
      return last && isByLog(parseLine(line), last.next, primitives) ? rotations : rotations.slice(0, -1);
    } catch {
      return [];
    }
  }

  return gossip.subscribe(headTopic(trust.log), {
    validate(message) {
      onRotations?.(rotationsInUse(message));
      return read(message) ? 'accept' : 'ignore';
    },
    receive(message) {
      const found = read(message);
      if (found) receive?.(found[0], message.author, found[1]);
    },
  });
}

/**
 * False unless signed by the current key, since either side may have missed a rotation. Throws if
 * the snapshot is invalid.
 */
function isByLog(signedSnapshot: SignedSnapshot, log: Verifier, primitives: Primitives): boolean {
  try {
    return isCurrent(signedSnapshot, log, primitives);
  } catch (error) {
    if (error instanceof QedError && error.code === 'note-unsigned') return false;
    throw error;
  }
}

interface HeadReceiver {
  readonly receive?: (head: SignedSnapshot, author: string, rotations: readonly LoggedRotation[]) => void;
  /** Receives each peer's rotations, even if they do not include the trusted key. */
  readonly onRotations?: (rotations: readonly LoggedRotation[]) => void;
}

export function formatLine(signedSnapshot: SignedSnapshot): string {
  return JSON.stringify(formatSignedSnapshot(signedSnapshot));
}

/** Throws if `formatLine` would have written it differently. Does not verify anything. */
export function parseLine(text: string): SignedSnapshot {
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (cause) {
    throw new QedError('proof-malformed', 'the signed snapshot is not valid JSON', { cause });
  }
  const signedSnapshot = parseSignedSnapshot(json);
  if (formatLine(signedSnapshot) !== text) {
    throw new QedError('proof-malformed', 'the signed snapshot is not canonically encoded');
  }
  return signedSnapshot;
}

export function joinSnapshots(gossip: Gossip, options: SnapshotsOptions): Snapshots {
  const { trust, primitives, now, receive, heads = () => [] } = options;
  const topic = snapshotTopic(trust.log);
  const known = new Recent<readonly CachedSnapshot[]>(KNOWN_MAX);
  let newest: SignedSnapshot | undefined;
  let isClosed = false;
  let partFrom = 0;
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
    const chains = nextChains().map((rotations) => JSON.stringify(rotationsJson(rotations)));
    const messages = [...lines].flatMap((line) => chains.map((chain) => encodeUtf8(`${line}\n${chain}`)));
    await Promise.all(messages.map((message) => gossip.publish(headTopic(trust.log), message)));
  }

  /** The latest rotations, and each part of the earlier ones in turn: a fork may begin at any. */
  function nextChains(): readonly ReturnType<typeof rotationsOf>[] {
    const all = rotationsOf(trust.log);
    const earlier = all.length - HEAD_ROTATIONS_MAX;
    if (earlier <= 0) return [all];
    const from = partFrom < earlier ? partFrom : 0;
    // Parts overlap, because the last rotation of a part does not count.
    partFrom = from + HEAD_ROTATIONS_MAX - 1;
    return [all.slice(earlier), all.slice(from, from + HEAD_ROTATIONS_MAX)];
  }

  gossip.onListener(() => {
    // If this is lost, the peer receives the next one.
    setTimeout(() => void sendHeads().catch(() => undefined), SEND_HEAD_DELAY_MS).unref();
  });

  const resend = setInterval(() => {
    if (options.heads || trust.log.earlier?.length) void sendHeads().catch(() => undefined);
  }, RESEND_HEAD_MS).unref();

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
    if (found?.line !== line && !isByLog(signedSnapshot, trust.log, primitives)) return 'ignore';
    if (found) {
      if (!shouldForward(found, signedSnapshot, author)) return 'ignore';
      Object.assign(found, { signedSnapshot, line, receivedAt: now() });
      validated.set(message, { kind: 'repeated', signedSnapshot, line, other: undefined, author });
      return 'accept';
    }
    if (states.length >= STATES_MAX) return 'ignore';
    const other = remember(signedSnapshot, line);
    const kind = other === undefined ? 'new' : 'conflict';
    validated.set(message, { kind, signedSnapshot, line, other, author });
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
    async publish(signedSnapshot) {
      const line = formatLine(signedSnapshot);
      remember(signedSnapshot, line);
      return gossip.publish(topic, encodeUtf8(line));
    },
    close() {
      isClosed = true;
      clearInterval(resend);
      unsubscribe();
    },
  };
}
