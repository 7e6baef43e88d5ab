// The console's connection to its node: with an API key or a proxy's session, and a pinned key.
import { openSession } from '../../client/client.ts';
import { get } from '../../core/verify/live/caller.ts';
import type { Diagnosis } from '../../server/api/status/diagnose.ts';
import { openClients } from '../explorer/open-clients.tsx';
import { BASE, fetchInfo, storage, THIS_NODE, type UpdateFindings } from '../shared/this-node.tsx';
import { chooseKey } from '../shared/trust.ts';
import { fetchProxySession, watchProxySession, type ProxySession } from './proxy-session.tsx';

/** Timeout for the cluster status. The node waits up to three seconds for each of its peers. */
const STATUS_MS = 8_000;

/** Requires the admin scope. The response is not signed, so there is nothing to verify. */
export async function fetchClusterStatus(apiKey: string | undefined): Promise<Diagnosis> {
  const { caller, now } = openSession({ ...THIS_NODE, apiKey, trust: 'none', attemptMs: STATUS_MS });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- this node also serves the page
  return (await caller.callJson(get('/status'), now() + STATUS_MS)) as Diagnosis;
}

/** `onSession` is called only if a proxy signs the user in. An API key takes precedence. */
export async function connect(
  apiKey: string | undefined,
  update: UpdateFindings,
  onSession: (session: ProxySession) => void,
) {
  const info = await fetchInfo();
  const hasSession = apiKey === undefined && info.all['singleSignOn'] === true;
  if (hasSession) onSession(await fetchProxySession(BASE));
  const transport = hasSession ? watchProxySession(BASE, onSession) : undefined;
  const pinnedKey = chooseKey(storage, info.vkey, Date.now());
  return { info, pinnedKey, apiKey, ...openClients({ apiKey, transport, trust: pinnedKey.text }, update) };
}

export type LogConnection = Awaited<ReturnType<typeof connect>>;
