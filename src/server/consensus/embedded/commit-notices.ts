// Lets the commit index ride on the next append.
//
// When the commit index advances, the core sends every member an append without entries, a commit
// notice, and each member responds. Under load, the next append follows at once and has the same
// information. So a notice is held briefly, and dropped if an append replaces it: a record then
// takes two messages per follower instead of four. To the core, this looks like delay and loss.
import type { Clock } from '../../../core/base/clock.ts';
import { type Message } from '../raft/message.ts';

export interface CommitNoticeOptions {
  readonly clock: Pick<Clock, 'after'>;
  readonly send: (m: Message) => void;
  /** False if the member or the leader waits for this message or its response. */
  readonly mayHold: (member: number) => boolean;
}

/** The longest time that a notice is held. */
export const NOTICE_DELAY_MS = 10;

/** Messages to one member stay in order, so the response to a read never precedes its notice. */
export class CommitNotices {
  readonly #options: CommitNoticeOptions;
  /** By member. The timer runs exactly while this is not empty. */
  readonly #held = new Map<number, Message>();
  #cancelTimer: (() => void) | undefined;

  constructor(options: CommitNoticeOptions) {
    this.#options = options;
  }

  /** Takes every message of the core. */
  send(m: Message): void {
    const { clock, send, mayHold } = this.#options;
    if (m.type === 'MsgApp' && m.entries.length === 0 && mayHold(m.to)) {
      this.#held.set(m.to, m);
      this.#cancelTimer ??= clock.after(NOTICE_DELAY_MS, () => this.flush());
      return;
    }
    const notice = this.#take(m.to);
    if (notice && m.type !== 'MsgApp') send(notice);
    send(m);
  }

  /** Sends the held notices now. */
  flush(): void {
    for (const [member, notice] of this.#held) {
      this.#take(member);
      this.#options.send(notice);
    }
  }

  #take(member: number): Message | undefined {
    const notice = this.#held.get(member);
    if (this.#held.delete(member) && this.#held.size === 0) {
      this.#cancelTimer?.();
      this.#cancelTimer = undefined;
    }
    return notice;
  }
}
