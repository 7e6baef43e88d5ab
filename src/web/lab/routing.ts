// Maps URL fragments to pages: `#1` is member 1, and `#1@other` is member 1 of the cluster named
// "other".

/** Exclusive upper bound on member numbers. */
export const MEMBERS_MAX = 7;
export const DEFAULT_ROOM = 'main';

export type LabRoute =
  | { readonly page: 'start' }
  | { readonly page: 'member'; readonly number: number; readonly room: string };

const MEMBER = /^#(?<number>[0-6])(?:@(?<room>[a-z0-9]{1,16}))?$/;

export function parseRoute(hash: string): LabRoute {
  const { number, room = DEFAULT_ROOM } = MEMBER.exec(hash)?.groups ?? {};
  if (number !== undefined) return { page: 'member', number: Number(number), room };
  return { page: 'start' };
}

export function addressOf(number: number, room: string): string {
  return room === DEFAULT_ROOM ? `#${number}` : `#${number}@${room}`;
}
