// The alert that each attack of the malicious server must cause.
import { type ServerAttack } from './malicious-server.ts';

export type Role = 'auditor' | 'monitor';

/**
 * The expected alert and the agents that must raise it. `proof` is true if the evidence is
 * conclusive, and undefined if there is none.
 */
export interface Expected {
  readonly kind: string;
  readonly by: readonly Role[];
  readonly proof?: boolean;
}

export const expected: Readonly<Record<ServerAttack | 'nothing', Expected>> = {
  nothing: { kind: 'none', by: [] },
  'split-view': { kind: 'tampering', by: ['auditor', 'monitor'], proof: true },
  rewritten: { kind: 'tampering', by: ['auditor', 'monitor'], proof: true },
  rollback: { kind: 'stale', by: ['auditor', 'monitor'] },
  omission: { kind: 'tampering', by: ['auditor'], proof: true },
  'wrong-version': { kind: 'tampering', by: ['auditor'], proof: true },
  'extra-key': { kind: 'tampering', by: ['auditor'], proof: true },
  'misplaced-leaf': { kind: 'tampering', by: ['auditor'], proof: true },
  'unsigned-end': { kind: 'tampering', by: ['auditor'], proof: true },
  'earlier-time': { kind: 'tampering', by: ['auditor'], proof: true },
  'skipped-link': { kind: 'tampering', by: ['auditor'], proof: true },
  'wrong-index': { kind: 'tampering', by: ['auditor'], proof: true },
  'hidden-event': { kind: 'tampering', by: ['auditor'], proof: true },
  'early-expiry': { kind: 'inconsistent', by: ['auditor'] },
  'other-digest': { kind: 'inconsistent', by: ['auditor', 'monitor'] },
  'false-proofs': { kind: 'inconsistent', by: ['auditor'], proof: false },
  'damaged-entries': { kind: 'inconsistent', by: ['auditor'] },
  'refuses-proofs': { kind: 'outage', by: ['auditor', 'monitor'] },
  'busy-proofs': { kind: 'outage', by: ['auditor', 'monitor'] },
  silence: { kind: 'outage', by: ['auditor', 'monitor'] },
};
