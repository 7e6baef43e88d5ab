// Connects to the serving node through the standard client library, so every proof is verified in
// the browser.
import { parseTrust } from '../../core/verify/trust.ts';
import { type Evidence } from '../../core/verify/evidence/evidence.ts';
import { createReadClient, openSession, type ClientOptions } from '../../client/client.ts';
import { get } from '../../core/verify/live/caller.ts';
import type { Diagnosis } from '../../server/api/status/diagnose.ts';
import { chooseKey, createHeadStore, type BrowserStorage } from '../shared/trust.ts';
import { fetchProxySession, watchProxySession, type ProxySession } from './proxy-session.tsx';
import { createJobRunner } from '../explorer/worker/worker.tsx';

/** A reverse proxy may serve the page under a path prefix. */
export const BASE = new URL('.', location.href).href;
/** The Content Security Policy allows requests to this node only. */
const THIS_NODE = { endpoints: [BASE], discover: false };

/** In a cross-site iframe, even naming `localStorage` can throw. The callers handle that. */
export const storage: BrowserStorage = {
  getItem: (name) => localStorage.getItem(name),
  setItem: (name, value) => localStorage.setItem(name, value),
  removeItem: (name) => localStorage.removeItem(name),
};

/** Signed statements that the user should keep, by file name. */
export interface Findings {
  readonly evidence?: Evidence;
  readonly 'lost-head'?: unknown;
}

type UpdateFindings = (change: (before: Findings) => Findings) => void;

/** Fetches the node's description. The request needs no API key, and index.html preloads it. */
export const fetchInfo = () => createReadClient({ ...THIS_NODE, trust: 'none' }).info();

/** Timeout for the cluster status. The node waits up to three seconds for each of its peers. */
const STATUS_MS = 8_000;

/** Requires the admin scope. The response is not signed, so there is nothing to verify. */
export async function fetchClusterStatus(apiKey: string | undefined): Promise<Diagnosis> {
  const { caller, now } = openSession({ ...THIS_NODE, apiKey, trust: 'none', attemptMs: STATUS_MS });
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- this node also serves the page
  return (await caller.callJson(get('/status'), now() + STATUS_MS)) as Diagnosis;
}

export function openClients(
  given: Pick<ClientOptions, 'apiKey' | 'transport'> & { readonly trust: string },
  update: UpdateFindings,
  headName?: string,
) {
  const trust = parseTrust(given.trust);
  const onLost = (head: unknown) => update((before) => ({ ...before, 'lost-head': head }));
  const options = {
    ...THIS_NODE,
    ...given,
    allowIncomplete: true,
    headStore: createHeadStore(storage, trust, onLost, headName),
    onEvidence: (evidence: Evidence) => update((before) => ({ ...before, evidence })),
  };
  return { trust, options, client: createReadClient(options), runJob: createJobRunner(options) };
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
