// Diagnostic events of the core. They explain state changes and never affect its behaviour.
// Individual messages are recorded by the trace instead.
import type { Membership } from './membership.ts';

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

export type RaftEvent =
  /** Also emitted at startup, and when a role is entered again. */
  | { readonly type: 'role-changed'; readonly role: Role; readonly term: number }
  | { readonly type: 'vote-granted'; readonly candidate: number; readonly term: number }
  | { readonly type: 'quorum-lost'; readonly term: number }
  | { readonly type: 'transfer-started'; readonly to: number }
  | { readonly type: 'membership-changed'; readonly index: number; readonly membership: Membership }
  | { readonly type: 'membership-change-rejected'; readonly reason: ChangeRejection }
  | { readonly type: 'snapshot-sent'; readonly to: number; readonly index: number }
  | { readonly type: 'snapshot-restored'; readonly index: number };

export type ChangeRejection = 'change-pending' | 'already-joint' | 'not-joint';

export type RaftListener = (event: RaftEvent) => void;
