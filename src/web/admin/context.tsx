// What every administration page works with: the connection, the caller's scopes and the tenant.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { hasCode } from '../../core/base/errors.ts';
import { fieldsOf, itemsOf } from '../../core/base/json.ts';
import { senderOf, type Send } from '../../client/admin/change.ts';
import { type AdminConnection } from '../../client/admin/submit.ts';
import { createClient, openSession, type Client } from '../../client/client.ts';
import { type Session } from '../../client/session.ts';
import { type TenantOption } from '../../core/verify/live/session.ts';
import { get } from '../../core/verify/live/caller.ts';
import { readWholeCredential } from '../../client/tenants.ts';
import { isBoundCredential } from '../../core/verify/live/bound-credential.ts';
import { SCOPES, type Scope } from '../../core/protocol/system-events/log-view.ts';
import { type LogConnection } from '../console/connect.tsx';
import { type ShellState } from '../console/shell.tsx';

interface Caller {
  /** The name of the credential. Empty on a log without API keys, and undefined if unknown. */
  readonly name: string | undefined;
  /**
   * The credential's scopes. The page uses them only to choose which actions to offer; the node
   * enforces them.
   */
  readonly scopes: readonly Scope[];
}

interface Connection extends AdminConnection<Client> {
  readonly session: Session;
  readonly caller: Caller;
  /** True for a viewer token, or the API key of one tenant. */
  readonly isBound: boolean;
  /** The tenant that the credential is bound to, with its tenant key. */
  readonly ownTenant: TenantOption | undefined;
}

export interface Admin extends Connection, ShellState {
  readonly log: LogConnection;
  /** The name of the selected tenant. Undefined for all tenants. */
  readonly tenant: string | undefined;
}

export const AdminContext = createContext<Admin | undefined>(undefined);
export const useAdmin = (): Admin => useContext(AdminContext)!;

const READER: Caller = { name: undefined, scopes: [] };

/** Rejects with `unauthorized` if the user must sign in. */
export async function openAdmin({ options, apiKey, info }: LogConnection): Promise<Connection> {
  const { secret, tenant: ownTenant } = readWholeCredential(apiKey, undefined);
  const reconnect = (key: string | undefined) => createClient({ ...options, apiKey: key });
  const session = openSession({ ...options, apiKey: secret });
  // Responses to changes are unsigned. The verifying client confirms them afterwards.
  const plain = openSession({ ...options, trust: 'none' });
  const send = senderOf(plain, 'the change', 'Check the history on this page before you repeat it.');
  const caller = info.role === 'archive' ? READER : await fetchCaller(send);
  return {
    client: reconnect(secret),
    send,
    reconnect,
    session,
    caller,
    ownTenant,
    isBound: isBoundCredential(apiKey),
  };
}

async function fetchCaller(send: Send): Promise<Caller> {
  try {
    const { name, scopes } = fieldsOf(await send(get('/whoami')));
    if (typeof name !== 'string') return READER;
    const given = itemsOf(scopes);
    const hasAll = name === '' || given.includes('admin');
    return { name, scopes: SCOPES.filter((scope) => hasAll || given.includes(scope)) };
  } catch (error) {
    if (hasCode(error, 'forbidden')) return READER;
    throw error;
  }
}

export function linkTo(page: string, tenant: string | undefined): string {
  return `#/${page}${tenant === undefined ? '' : `?${new URLSearchParams({ tenant }).toString()}`}`;
}
