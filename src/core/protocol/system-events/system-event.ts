// A system event is an event that the log itself writes. index.ts lists all types.
import { type LogView } from './log-view.ts';

/** The fields of the entry and header that the rules depend on. */
export interface EventContext {
  readonly version: number;
  readonly time: number;
  readonly tenantId: Uint8Array;
  /**
   * The time of the entry at `referencedVersion(event)`. Required if the event references a
   * version.
   */
  readonly referencedTime?: number | undefined;
}

export interface SystemEvent<T = unknown> {
  readonly name: string;
  readonly kind: number;
  /** Returns the canonical payload. Throws `bad-request` for an invalid value. */
  encode(value: T): Uint8Array;
  /** Parses a payload. Returns undefined unless the payload is canonical. */
  decode(payload: Uint8Array): T | undefined;
  /** The name of the header's tenant, if the payload has it; null for the default tenant. */
  tenantOf?(value: T): string | null | undefined;
  /** The version whose time `validate` needs. */
  references?(value: T): number;
  /** Returns the violated rule, if any. */
  validate?(value: T, context: EventContext, before: LogView): string | undefined;
  /** The view after a valid event. */
  apply?(value: T, context: EventContext, before: LogView): LogView;
}

export interface LoggedSystemEvent extends EventContext {
  readonly type: SystemEvent;
  /** The payload, which must match the entry's event digest. */
  readonly payload: Uint8Array;
}
