// Limits how much of a shared resource a tenant's bound keys, its viewer tokens, or an
// application's key hold at once.
import { type ServerResponse } from 'node:http';
import { finished } from 'node:stream';
import { QedError } from '../../core/base/errors.ts';
import { isConfined, type Credential } from './auth.ts';
import { describeOwner, ownerOf } from './owner.ts';

/** Holds `amount` until the response ends. Throws `busy` if the share is already used up. */
export type TenantShare = (credential: Credential, amount: number, response: ServerResponse) => void;

/** The last request may overdraw the share, so that a large one is never starved. */
export function createTenantShare(share: number, resource: string): TenantShare {
  const held = new Map<string | undefined, number>();
  return (credential, amount, response) => {
    if (!isConfined(credential)) return;
    const owner = ownerOf(credential);
    const before = held.get(owner) ?? 0;
    if (before >= share) throw new QedError('busy', `${describeOwner(credential)} has too many ${resource}`);
    held.set(owner, before + amount);
    finished(response, () => {
      const rest = (held.get(owner) ?? 0) - amount;
      if (rest > 0) held.set(owner, rest);
      else held.delete(owner);
    });
  };
}
