// Dependencies shared by all checks: the trusted key and alert reporting.
import { type Primitives } from '../../../src/core/protocol/proofs/verify.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { type Conditions } from '../alerts/conditions.ts';

export interface WatchContext {
  readonly log: Verifier;
  readonly primitives: Primitives;
  /** Reports a proven or one-off problem. */
  readonly raise: (alert: AlertInput) => void;
  /** Reports ongoing problems that may resolve. */
  readonly conditions: Conditions;
  /** Milliseconds. */
  readonly now: () => number;
}
