// Plays a history on a real node, with its routes and access control, and makes it commit a fault.
// The node signs what it has built, so every proof that it serves is valid.
import {
  createClient,
  type Client,
  type ClientOptions,
  type TenantKey,
  type Transport,
} from '../../src/client/index.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { APPLICATION_KEY_PREFIX } from '../../src/core/protocol/api-key.ts';
import { singleKey, type ApiKey } from '../../src/server/http-toolkit/auth.ts';
import { decodeHeader, labelLinksOf } from '../../src/core/protocol/header.ts';
import { BatchBuilder } from '../../src/server/state/batch-builder.ts';
import { LabelIndex } from '../../src/server/state/chains/label-index.ts';
import { withShortPages } from '../adversarial/short-pages.ts';
import { injectTransport } from '../fakes/inject-transport.ts';
import { replaceMethod } from '../fakes/replace-method.ts';
import { jobRunnerOf, type RunJob } from '../../src/web/explorer/worker/jobs.ts';
import { postAs } from '../fixtures/api-client.ts';
import { createBoundKey } from '../fixtures/bound-key.ts';
import { NATIVE } from '../fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../fixtures/test-node.ts';
import { type Fault } from './faults.ts';
import { dutyFor, eventsOf, payloadOf, type Entry, type History } from './history.ts';

export const ADMIN_KEY = 'admin';
const EXPIRY_INTERVAL = 8;

export const APPLICATION_KEY = `${APPLICATION_KEY_PREFIX}of-the-shop`;
const LOCAL_KEYS: readonly ApiKey[] = [
  singleKey(ADMIN_KEY),
  { ...singleKey(APPLICATION_KEY), name: 'local:shop', scopes: ['application'] },
];

export interface FaultyLog {
  readonly history: History;
  readonly fault: Fault;
  /** The events whose payloads are rightly absent. An expired payload may stay for a day. */
  readonly gone: ReadonlySet<number>;
  readonly vkey: string;
  readonly boundKeys: ReadonlyMap<string, string>;
  readonly tenantKeys: ReadonlyMap<string, TenantKey>;
  /** A viewer token for a tenant, or for one label in it. */
  readonly tokenFor: (tenant: string | undefined, label: string | undefined) => Promise<string>;
  /** A new client, which knows nothing of earlier reads. */
  readonly connect: (options: Partial<ClientOptions>, hasShortPages?: boolean) => Client;
  /** Connects as the worker of the web pages does. */
  readonly connectWorker: (apiKey: string, hasShortPages: boolean) => RunJob;
}

export async function withFaultyLog(
  history: History,
  fault: Fault,
  work: (log: FaultyLog) => Promise<void>,
): Promise<void> {
  let time = history.entries[0]!.time;
  const api = await openTestApi({
    withoutLoops: true,
    now: () => time,
    api: { access: () => ({ keys: LOCAL_KEYS }) },
  });
  const { vkey } = api.node.identity.signer;
  const plain = injectTransport(api.app);
  const short: Transport = (method, url, headers, body, signal) => {
    const request = withShortPages({ method, url, headers, body }, 12, 5);
    return plain(method, request.url, headers, request.body, signal);
  };

  function optionsOf(hasShortPages = false) {
    const connectedAt = Date.now();
    return {
      endpoints: ['http://127.0.0.1'],
      trust: vkey,
      apiKey: ADMIN_KEY,
      primitives: NATIVE,
      discover: false,
      transport: hasShortPages ? short : plain,
      // The clock runs, so that retries end. No payload expires within minutes of the reads.
      now: () => time + Date.now() - connectedAt,
    };
  }
  const connect: FaultyLog['connect'] = (options, hasShortPages) =>
    createClient({ ...optionsOf(hasShortPages), ...options });
  const connectWorker: FaultyLog['connectWorker'] = (apiKey, hasShortPages) =>
    jobRunnerOf({ ...optionsOf(hasShortPages), apiKey });

  try {
    // A writer that verifies its receipts would notice some faults, but not every writer does.
    const writer = connect({ trust: 'none' });
    for (const entry of history.entries) {
      time = entry.time;
      const undo = corruptIndex(fault, entry);
      await append(api, writer, entry).finally(undo);
      if (entry.version % EXPIRY_INTERVAL === 0) await api.state.maintenance.expire(time);
    }
    const boundKeys = new Map<string, string>();
    for (const tenant of history.tenants) boundKeys.set(tenant, await createBoundKey(api, tenant, ['read']));
    expect(api.node.reader.version).toBe(history.entries.length - 1);
    time = history.now;
    await api.state.maintenance.expire(time);
    const gone = await findGone(api, history);
    if (fault.withholds) withhold(api, fault.victim.version);
    const admin = connect({});
    const tenantKeys = new Map<string, TenantKey>();
    for (const tenant of history.tenants) tenantKeys.set(tenant, await admin.tenantKey(tenant));
    await work({
      history,
      fault,
      gone,
      vkey,
      boundKeys,
      tenantKeys,
      tokenFor: cachedTokens(admin),
      connect,
      connectWorker,
    });
  } finally {
    await api.close();
  }
}

function cachedTokens(admin: Client): FaultyLog['tokenFor'] {
  const tokens = new Map<string, string>();
  return async (tenant, label) => {
    const options = { ...(tenant && { tenant }), ...(label && { label }) };
    const key = JSON.stringify(options);
    if (!tokens.has(key)) tokens.set(key, (await admin.createViewerToken(options)).token);
    return tokens.get(key)!;
  };
}

async function append(api: TestApi, writer: Client, entry: Entry): Promise<void> {
  const tenant = entry.tenant ?? undefined;
  async function post(path: string, body: object): Promise<void> {
    const response = await postAs(api, ADMIN_KEY, path, { ...body, tenant });
    if (response.statusCode >= 300) throw new Error(`POST ${path}: ${response.body}`);
  }
  switch (entry.type) {
    case 'event': {
      const options = { ...(tenant !== undefined && { tenant }), labels: entry.given };
      if (entry.form === 'digest')
        await writer.addDigests([nativeDigest(payloadOf(entry))], { ...options, labels: [entry.given] });
      else await writer.add(payloadOf(entry), options);
      return;
    }
    case 'rules':
      return post('/rules', { rules: entry.rules });
    case 'retention':
      return post('/retention', { lifetimeMs: entry.lifetimeMs, hold: entry.hold, confirmDeletion: true });
    case 'erasure':
      return post('/erasures', { ranges: [[entry.erased, entry.erased]], reason: 'requested' });
    case 'tenant-secret':
      // The first token for a tenant logs the secret, and nothing else.
      await postAs(api, ADMIN_KEY, '/tokens', { tenant: 'acme' });
      return;
    case 'credential':
      // `createBoundKey` logs these entries.
      return;
  }
}

/** Corrupts how the node indexes its next entry, if the fault concerns it. Returns the undo. */
function corruptIndex({ victim, unlinked, decoy }: Fault, entry: Entry): () => void {
  if (unlinked?.entry === entry) {
    // The index files the entry under a key that nobody reads. The header keeps the true one.
    return replaceMethod(LabelIndex.prototype, 'assign', (assign, run, firstVersion) => {
      const header = decodeHeader(run.bytes.subarray(0, run.ends[0]))!;
      const key =
        unlinked.label === undefined ? header.tenantId : labelLinksOf(header)[unlinked.label]!.labelDigest;
      key[0]! ^= 1;
      const linked = assign(run, firstVersion);
      key[0]! ^= 1;
      return linked;
    });
  }
  if (decoy && victim === entry) {
    // The builder derives the labels when it first checks a request, and keeps them.
    return replaceMethod(BatchBuilder.prototype, 'violation', (violation, request) => {
      const payloads = request.events as Uint8Array[];
      const [payload] = payloads.splice(0, 1, encodeUtf8(payloadOf(decoy)));
      const reason = violation(request);
      payloads[0] = payload!;
      return reason;
    });
  }
  return () => undefined;
}

async function findGone({ node }: TestApi, history: History): Promise<Set<number>> {
  const events = eventsOf(history);
  const payloads = await node.reader.payloads(events.map(({ version }) => version));
  const gone = events.filter((_, i) => !payloads[i]);
  expect(gone.filter((event) => dutyFor(history, event) !== 'released')).toEqual([]);
  return new Set(gone.map(({ version }) => version));
}

function withhold({ state }: TestApi, version: number): void {
  replaceMethod(state.payloads, 'read', async (read, ...request) =>
    (await read(...request)).map((row) => (row?.version === version ? undefined : row)),
  );
  replaceMethod(state.payloads, 'blocks', async (blocks, ...request) => {
    const found = await blocks(...request);
    return { ...found, blocks: found.blocks.filter(({ versions }) => !versions.includes(version)) };
  });
}
