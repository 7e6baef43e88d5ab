// Maps URL fragments to pages: `#1` is member 1, and `#1@other` is member 1 of the cluster named
// "other".

/** Exclusive upper bound on member numbers. */
export const MEMBERS_MAX = 7;
export const DEFAULT_ROOM = 'main';

const MEMBER = /^#(?<number>[0-6])(?:@(?<room>[a-z0-9]{1,16}))?$/;

/** Undefined for the start page. */
export function parseRoute(hash: string) {
  const { number, room = DEFAULT_ROOM } = MEMBER.exec(hash)?.groups ?? {};
  return number === undefined ? undefined : { number: Number(number), room };
}

export function addressOf(number: number, room: string): string {
  return room === DEFAULT_ROOM ? `#${number}` : `#${number}@${room}`;
}
