// Maintains gossip connections. Dials the seed addresses with backoff and discovers gossip
// addresses from QED servers. Members also announce their addresses, so the failure of a hub does
// not partition them.
//
// Announcements are unverified. Announced addresses are dialled only while there are few
// connections. The announced vkey and URLs are a fallback, trusted only from a seed (`isSeed`).
import { z } from 'zod';
import { backoffMs } from '../../core/base/retry.ts';
import { sleep } from '../../core/base/sleep.ts';
import { encodeUtf8, decodeJson } from '../../core/crypto/encoding.ts';
import { type Gossip, type Message, type Verdict } from './gossip.ts';

export const MEMBERS_TOPIC = 'qed/members/v1';

const LIST_MAX = 8;
const text = z
  .string()
  .max(512)
  .regex(/^\P{Control}*$/u);
const texts = z.array(text).max(LIST_MAX).readonly();

/** What an agent says about itself. Announcements are public, so it has no text of an alert. */
export const agentState = z.strictObject({
  role: z.enum(['auditor', 'monitor', 'publisher']),
  health: z.enum(['ready', 'degraded', 'tampering']),
  /** The kinds of its unresolved alerts. */
  open: texts,
  /** By the agent's clock, like the times of its alerts. The maximum keeps it a valid date. */
  time: z.int().min(0).max(8e15),
});

export type AgentState = z.output<typeof agentState>;

/** The metadata that a member broadcasts. */
const announcementSchema = z.strictObject({
  /** A display name, such as `qed start` or `publisher0`. */
  name: text,
  addresses: texts,
  /** The vkeys of the logs that it tracks. */
  vkeys: texts,
  /** URLs of the log that it queries, or its own if it is a node. */
  qedUrls: texts,
  agent: agentState.optional(),
  /** Set in the last announcement before a clean exit. */
  isLeaving: z.literal(true).optional(),
});

export type Announcement = Readonly<z.output<typeof announcementSchema>>;

export interface Member extends Announcement {
  readonly id: string;
}

export interface HeardMember extends Member {
  /** The time since its last announcement arrived. */
  readonly silentMs: number;
}

export type MembersEvent =
  | { readonly kind: 'joined'; readonly address: string; readonly id: string }
  | { readonly kind: 'self'; readonly address: string }
  | { readonly kind: 'unreachable'; readonly address: string; readonly why: string; readonly tries: number }
  | { readonly kind: 'lost'; readonly address: string };

export interface MembersOptions {
  readonly gossip: Gossip;
  /** Seed addresses, retried indefinitely. */
  readonly join: readonly string[];
  /** Fetches gossip addresses from QED servers. Never rejects. */
  readonly discover?: (() => Promise<readonly string[]>) | undefined;
  readonly announcement: () => Omit<Announcement, 'addresses'>;
  readonly onEvent?: (event: MembersEvent) => void;
  /**
   * `isSeed` is true if the member's address was configured or came from a configured QED server.
   */
  readonly onMember?: (member: Member, isSeed: boolean) => void;
  readonly now: () => number;
  /** Returns a random number from 0 (inclusive) to 1 (exclusive). */
  readonly jitter: () => number;
  readonly intervals?: Partial<typeof defaultIntervals>;
}

/** The default intervals, in milliseconds. */
const defaultIntervals = {
  tick: 250,
  backoffFirst: 250,
  backoffLast: 10_000,
  announce: 15_000,
  discover: 10_000,
};

export interface Members {
  readonly members: () => readonly HeardMember[];
  /** Broadcasts this member's changed metadata immediately. */
  readonly announce: () => void;
  readonly close: () => void;
  /** Closes, and tells the others to drop this member now instead of when it expires. */
  readonly leave: () => Promise<void>;
}

/** Below this peer count, announced addresses are dialled too. */
const TARGET_PEERS = 6;
const MEMBERS_MAX = 512;
const ANNOUNCEMENT_BYTES_MAX = 8 * 1024;
/** A member expires after this many missed announcement intervals. */
const SILENT_ROUNDS = 4;
/** Gossip has no acknowledgements, and closing a connection discards what is not sent yet. */
const LEAVE_MS = 100;

interface Target {
  readonly address: string;
  readonly isSeed: boolean;
  peerId: string | undefined;
  wasConnected: boolean;
  isSelf: boolean;
  isDialling: boolean;
  tries: number;
  dueAt: number;
}

export function startMembership(options: MembersOptions): Members {
  const { gossip, now, jitter, onEvent = () => undefined, onMember = () => undefined } = options;
  const intervals = { ...defaultIntervals, ...options.intervals };
  const targets = new Map<string, Target>();
  const announced = new Map<string, { member: Member; at: number }>();
  let announceAt = 0;
  let announcedAt = -Infinity;
  let discoverAt = 0;
  let isDiscovering = false;
  let isClosed = false;

  function addTarget(address: string, isSeed: boolean): void {
    const known = targets.get(address);
    if (known?.isSeed === true || (known && !isSeed)) return;
    if (!isSeed && targets.size >= MEMBERS_MAX) return;
    const fresh = { peerId: undefined, wasConnected: false, isSelf: false, isDialling: false, tries: 0 };
    targets.set(address, { address, isSeed, ...fresh, dueAt: now() });
  }

  function seedIds(): ReadonlySet<string> {
    return new Set([...targets.values()].flatMap((one) => (one.isSeed && one.peerId ? [one.peerId] : [])));
  }

  async function dial(target: Target): Promise<void> {
    target.isDialling = true;
    target.tries += 1;
    try {
      const id = await gossip.dial(target.address);
      target.isSelf = id === gossip.id;
      target.peerId = id;
      target.wasConnected = !target.isSelf;
      target.tries = 0;
      if (isClosed) return;
      onEvent(
        target.isSelf
          ? { kind: 'self', address: target.address }
          : { kind: 'joined', address: target.address, id },
      );
      const known = announced.get(id);
      if (known && target.isSeed) onMember(known.member, true);
    } catch (error) {
      const backoff = { initialMs: intervals.backoffFirst, maxMs: intervals.backoffLast };
      target.dueAt = now() + backoffMs(target.tries - 1, backoff, jitter);
      const why = error instanceof Error ? error.message : String(error);
      if (!isClosed && target.isSeed)
        onEvent({ kind: 'unreachable', address: target.address, why, tries: target.tries });
      // An address that came from other members is tried only once. They may announce it again.
      if (!target.isSeed) targets.delete(target.address);
    } finally {
      target.isDialling = false;
    }
  }

  function dialDue(): void {
    const connected = new Set(gossip.peers().map(({ id }) => id));
    let wanted = TARGET_PEERS - connected.size;
    for (const target of targets.values()) {
      if (target.isSelf || target.isDialling) continue;
      if (target.peerId !== undefined && connected.has(target.peerId)) continue;
      if (target.wasConnected) {
        target.wasConnected = false;
        if (target.isSeed) onEvent({ kind: 'lost', address: target.address });
        else {
          targets.delete(target.address);
          continue;
        }
      }
      if (target.dueAt > now() || (!target.isSeed && wanted-- <= 0)) continue;
      void dial(target);
    }
  }

  async function discover(): Promise<void> {
    if (options.discover === undefined || isDiscovering || discoverAt > now()) return;
    isDiscovering = true;
    const found = await options.discover().catch(() => []);
    for (const address of found) addTarget(address, true);
    // Retry quickly until discovery succeeds, then poll slowly for changes.
    discoverAt = now() + intervals.discover * (found.length > 0 ? 0.5 + jitter() / 2 : 0.1);
    isDiscovering = false;
  }

  function announceIfDue(): void {
    if (announceAt > now()) return;
    announceAt = now() + intervals.announce * (0.5 + jitter() / 2);
    announcedAt = now();
    void publish();
  }

  /** Resolves with the number of recipients. */
  function publish(more?: Pick<Announcement, 'isLeaving'>): Promise<number> {
    const announcement: Announcement = {
      ...options.announcement(),
      ...more,
      addresses: gossip.addresses().slice(0, LIST_MAX),
    };
    return gossip.publish(MEMBERS_TOPIC, encodeUtf8(JSON.stringify(announcement))).catch(() => 0);
  }

  /** Announces promptly to new peers, coalescing those that connect together. */
  function announce(): void {
    announceAt = Math.min(announceAt, Math.max(now(), announcedAt + intervals.tick));
    if (announceAt <= now() && !isClosed) announceIfDue();
  }

  function validate({ data, author }: Message): Verdict {
    const announcement = parseAnnouncement(data);
    if (announcement === undefined) return 'reject';
    // A leaving announcement is not repeated, so it must pass however soon it follows another one.
    if (announcement.isLeaving) return 'accept';
    const before = announced.get(author);
    return before && now() - before.at < intervals.tick / 2 ? 'ignore' : 'accept';
  }

  function receive({ data, author }: Message): void {
    const announcement = parseAnnouncement(data);
    if (announcement === undefined) return;
    if (announcement.isLeaving) {
      announced.delete(author);
      return;
    }
    const member = { id: author, ...announcement };
    const isSeed = seedIds().has(author);
    // Strangers must not crowd out a seed.
    if (!isSeed && !announced.has(author) && announced.size >= MEMBERS_MAX) return;
    announced.set(author, { member, at: now() });
    if (!isSeed && !gossip.peers().some(({ id }) => id === author)) {
      for (const address of announcement.addresses.slice(0, 1)) addTarget(address, false);
    }
    onMember(member, isSeed);
  }

  function tick(): void {
    for (const [id, { at }] of announced)
      if (now() - at > intervals.announce * SILENT_ROUNDS) announced.delete(id);
    dialDue();
    announceIfDue();
    void discover();
  }

  for (const address of options.join) addTarget(address, true);
  const unsubscribe = gossip.subscribe(MEMBERS_TOPIC, { validate, receive });
  gossip.onListener(() => {
    announce();
    // The new peer may be a seed that has just started. Only a dial identifies it.
    for (const target of targets.values()) target.dueAt = Math.min(target.dueAt, now());
  });
  const timer = setInterval(tick, intervals.tick);
  tick();

  function close(): void {
    isClosed = true;
    clearInterval(timer);
    unsubscribe();
  }

  return {
    members: (): readonly HeardMember[] =>
      Array.from(announced.values(), ({ member, at }) => ({ ...member, silentMs: now() - at })),
    announce,
    close,
    leave: async () => {
      close();
      if ((await publish({ isLeaving: true })) > 0) await sleep(LEAVE_MS);
    },
  };
}

/** Returns undefined unless the announcement has exactly the form that this file writes. */
function parseAnnouncement(data: Uint8Array): Announcement | undefined {
  if (data.length > ANNOUNCEMENT_BYTES_MAX) return undefined;
  return announcementSchema.safeParse(decodeJson(data)).data;
}
