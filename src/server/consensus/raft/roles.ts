// Changes of role and of term.
import { report, type Context } from './actions.ts';
import { followerOf, leaderOf, type Follower, type Role } from './state.ts';

/** Replaces the role, and with it everything that the node knew in the old role. */
export function setRole(context: Context, role: Role): void {
  const { state } = context;
  state.role = role;
  report(context, {
    event: 'role-changed',
    role: role.kind,
    term: state.currentTerm,
    leaderId: leaderOf(state),
  });
}

/** Makes the node a follower in `term`, or in its current term if that is higher. */
export function becomeFollower(context: Context, term: number, leaderId?: number): Follower {
  const { state } = context;
  if (term > state.currentTerm) {
    state.currentTerm = term;
    state.votedFor = undefined;
  }
  const follower = followerOf(leaderId);
  setRole(context, follower);
  return follower;
}
