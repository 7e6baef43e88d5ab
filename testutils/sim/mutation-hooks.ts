// The places where a deliberate bug can be inserted: between the simulator and the real code, and
// in the real code itself. The bugs are in mutants.ts.
import { type AdminCommands } from '../../src/server/consensus/embedded/admin-commands.ts';
import { type Engine } from '../../src/server/consensus/engine.ts';
import { type ErrorCode } from '../../src/core/base/errors.ts';
import { type StateMachine } from '../../src/server/state/state-machine.ts';
import { type Step } from '../raft/faulty-steps.ts';
import { type Member } from './member.ts';

export interface MutationHooks {
  /** Stands in for the Raft core of every member. */
  readonly step?: Step;
  /** Wraps the engine of a node. */
  readonly engine?: (member: Member, engine: Engine) => Engine;
  /** Wraps the admin commands of a node. */
  readonly commands?: (member: Member, commands: AdminCommands) => AdminCommands;
  /** Wraps the state machine of a node. */
  readonly state?: (state: StateMachine) => StateMachine;
  /** Modifies a catch-up response. */
  readonly fetched?: (path: string, bytes: Uint8Array) => Uint8Array;
  /** Changes the error code that callers get. */
  readonly mapErrorCode?: (code: ErrorCode) => ErrorCode;
  /** The disk reports a sync as done long before it is. */
  readonly syncsLate?: boolean;
  /** Changes the real code, and returns a function that undoes it. */
  readonly patch?: () => () => void;
}
