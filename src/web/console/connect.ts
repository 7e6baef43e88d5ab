// Connects to the serving node through the standard client library, so every proof is verified in
// the browser.
import { parseTrust, type TrustRoot } from '../../verify/trust.ts';
import { formatVkey } from '../../crypto/vkey.ts';
import { type Evidence } from '../../verify/evidence/evidence.ts';
import { type Info } from '../../client/responses.ts';
import { createClient, type Client, type ClientOptions } from '../../client/client.ts';
import { QedError } from '../../base/errors.ts';
import { chooseKey, createHeadStore, type PinnedKey, type BrowserStorage } from './trust.ts';
import { type HeadStore } from '../../client/verified-head.ts';

export interface LogConnection {
  readonly client: Client;
  readonly clientOptions: ClientOptions & { readonly headStore: HeadStore };
  readonly info: Info;
  readonly pinnedKey: PinnedKey;
  readonly trust: TrustRoot;
  /** True if the node reports a key other than the pinned one. */
  readonly isKeyMismatch: boolean;
  /** Fetches a route that the client library does not cover. */
  readonly fetchText: (path: string) => Promise<string>;
}

export interface ConnectOptions {
  /** The node's URL, without a trailing slash. */
  readonly base: string;
  readonly apiKey: string;
  readonly storage: BrowserStorage;
  readonly now: () => number;
  /** Called when the log has contradicted itself. */
  readonly onEvidence: (evidence: Evidence) => void;
  /** Called with the stored head if a recovery has lost it. */
  readonly onLost: (head: unknown) => void;
}

export async function connect({
  base,
  apiKey,
  storage,
  now,
  onEvidence,
  onLost,
}: ConnectOptions): Promise<LogConnection> {
  // The Content Security Policy allows requests to this node only.
  const shared = { endpoints: [base], discover: false };
  // /info needs no API key, and index.html preloads it.
  const info = await createClient({ ...shared, trust: 'none' }).info();
  const pinnedKey = chooseKey(storage, info.vkey, now());
  const trust = parseTrust(pinnedKey.text);
  const clientOptions = {
    ...shared,
    ...(apiKey === '' ? {} : { apiKey }),
    trust: pinnedKey.text,
    allowIncomplete: true,
    headStore: createHeadStore(storage, trust, onLost),
    onEvidence,
  };
  return {
    client: createClient(clientOptions),
    clientOptions,
    info,
    pinnedKey,
    trust,
    isKeyMismatch: ![trust.log, trust.next].some((key) => key && formatVkey(key) === info.vkey),
    fetchText: (path) => fetchText(`${base}${path}`, apiKey),
  };
}

/** A paused node accepts connections, but never responds. */
const TIMEOUT_MS = 8_000;

async function fetchText(url: string, apiKey: string): Promise<string> {
  const headers = apiKey === '' ? {} : { 'api-key': apiKey };
  const [response, text] = await fetch(url, { headers, signal: AbortSignal.timeout(TIMEOUT_MS) })
    .then(async (received) => [received, await received.text()] as const)
    .catch((cause: unknown) => {
      throw new QedError('unreachable', 'the node is not responding', { cause });
    });
  if (response.ok) return text;
  if (response.status === 401) throw new QedError('unauthorized', 'API key required');
  if (response.status === 403) throw new QedError('forbidden', 'the API key does not allow this');
  if (response.status === 404)
    throw new QedError('not-found', 'this node does not serve the requested route');
  throw new QedError('server-failed', `the node responded with status ${response.status}`);
}
