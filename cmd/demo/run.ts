// Starts the node, auditor, store and proxy of `qed demo`, and appends events until it is stopped.
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Logger } from 'pino';
import { startAuditor } from '../../agents/auditor/auditor.ts';
import { openAgent } from '../../agents/runtime/agent.ts';
import { openAgentIdentity } from '../../agents/runtime/identity.ts';
import { serveStore } from '../../agents/store/serve.ts';
import { serveWitness } from '../../agents/witness/serve.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { createClient } from '../../src/client/client.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';
import { parsePolicy } from '../../src/core/crypto/policy.ts';
import { createCosigner } from '../../src/core/crypto/signer.ts';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { type Access } from '../../src/server/http-toolkit/auth.ts';
import { type ListenConfig } from '../../src/server/http-toolkit/listen.ts';
import { TOKEN_SECONDS_MAX } from '../../src/core/protocol/limits.ts';
import { LOCAL_PREFIX } from '../../src/core/protocol/writer-identity.ts';
import { readConsole } from '../../src/server/api/console-routes.ts';
import { startServer, type ServerOptions } from '../../src/server/api/server.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { APPLICATION_PATH, applicationFiles } from './application.ts';
import { DEMO_TENANTS } from './events.ts';
import { appendHistory, appendLive, historyStart, type SimulatedClock } from './populate.ts';
import { startProxy } from './proxy.ts';
import { postToAuditor } from './witness.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { readListenAddress } from '../cli/daemon.ts';
import { openMirrors } from '../start/mirrors.ts';
import { software } from '../version/version.ts';

export interface DemoOptions {
  readonly path: string;
  readonly http: ListenConfig;
  readonly logger: Logger;
  readonly print: (text: string) => void;
  readonly signal: AbortSignal;
}

const ANY_PORT = readListenAddress('--http-addr', undefined, 0);
const AUDITOR = 'auditor';
/** Long enough for the auditor to start and replay the history on a busy machine. */
const AUDITOR_WAIT_MS = 300_000;
const ALERTS_MAX = 1_000;

export async function runDemo({ path, http, logger, print, signal }: DemoOptions): Promise<void> {
  const pages = readConsole();
  if (!pages) throw new QedError('not-found', 'the console was not built', { hint: 'Run npm run build.' });
  const identityPath = join(path, 'auditor_key.pem');
  const trustPath = join(path, 'trust.txt');
  const { verifier, privateKey } = openAgentIdentity(identityPath, AUDITOR);
  const cosigner = createCosigner(verifier.name, privateKey);
  const witnessLine = `witness ${AUDITOR} ${cosigner.vkey}`;

  const opened: { readonly close: () => Promise<void> }[] = [];
  function keep<Part extends (typeof opened)[number]>(part: Part): Part {
    opened.unshift(part);
    return part;
  }
  let witnessUrl: string | undefined;
  const closing = new AbortController();
  const witnesses: ServerOptions['witnesses'] = {
    policy: parsePolicy(`${witnessLine} http://127.0.0.1\nquorum ${AUDITOR}\n`),
    isOpen: false,
    everyMs: 1_000,
    waitMs: AUDITOR_WAIT_MS,
    post: postToAuditor(cosigner, () => witnessUrl, closing.signal),
  };
  const clock: SimulatedClock = { time: historyStart() };
  const now = (): number => clock.time ?? Date.now();
  // Clients warn if an origin that they know returns with another public key.
  const origin = `demo.example/${randomUUID().slice(0, 8)}`;
  const auditorKey = randomUUID();
  const access: Access = {
    keys: [{ name: `${LOCAL_PREFIX}${AUDITOR}`, digest: nativeDigest(auditorKey), scopes: ['read'] }],
  };
  try {
    // With gossip and a store, the Cluster page can show the auditor and its alerts.
    const store = keep(
      await serveStore({
        store: openMemoryStore(),
        alertsMax: ALERTS_MAX,
        access: () => ({ keys: [] }),
        logger,
        http: ANY_PORT,
        metrics: ANY_PORT,
      }),
    );
    const alertsUrls = [`http://${store.httpAddr}`];
    const { node, addresses } = keep(
      await startServer({
        path: join(path, 'log'),
        origin,
        logger,
        software,
        http: ANY_PORT,
        management: ANY_PORT,
        metrics: ANY_PORT,
        witnesses,
        console: pages,
        gossip: { ...ANY_PORT, join: [] },
        mirrors: await openMirrors(alertsUrls),
        now,
        monotonic: now,
        access: () => access,
      }),
    );
    const url = `http://${addresses.httpAddr!}`;
    const application = applicationFiles(pages.get('/viewer.js')!.bytes.toString());
    const proxy = keep(await startProxy(url, http, application));
    const { vkey } = node.identity.signer;
    writeFileSync(trustPath, `log ${vkey}\n${witnessLine}\nquorum ${AUDITOR}\n`);
    const apiKey = await appendHistory(node, clock, signal);
    signal.throwIfAborted();
    print(await formatBanner(proxy.url, vkey, apiKey, trustPath));
    offerHealthCheck();
    // Started earlier, the auditor would delay the link, and report the history as backdated.
    const statePath = join(path, AUDITOR);
    const agent = keep(
      await openAgent({
        role: AUDITOR,
        name: AUDITOR,
        statePath,
        identityPath,
        logger,
        software,
        bind: ANY_PORT,
        metrics: ANY_PORT,
        join: [addresses.gossipAddr!],
        alertsUrls,
        qedUrls: [url],
        apiKey: auditorKey,
        trust: parseTrust(vkey),
      }),
    );
    const role = keep(startAuditor(agent, { pubUrls: [], probeIntervalMs: 5_000, statePath }));
    const witness = await serveWitness({ agent, role, wanted: ANY_PORT });
    // Closed after the node, which keeps requesting cosignatures until then.
    opened.push(witness);
    witnessUrl = `http://${witness.address}/add-checkpoint`;
    await appendLive(node, signal);
  } catch (error) {
    if (!signal.aborted) throw error;
  } finally {
    // The node and the auditor would report each other as unreachable while they stop.
    logger.level = 'silent';
    closing.abort();
    for (const part of opened) await part.close();
  }
}

async function formatBanner(url: string, vkey: string, apiKey: string, trustPath: string): Promise<string> {
  const [tenant] = DEMO_TENANTS;
  const client = createClient({ endpoints: [url], trust: vkey, apiKey, discover: false });
  const { link } = await client.createViewerToken({ tenant, ttlSeconds: TOKEN_SECONDS_MAX });
  return `${software} serves a demo log with the tenants ${DEMO_TENANTS.join(', ')}.

Open the audit trail of ${tenant}, as its customer would (valid for an hour):
  ${url}${APPLICATION_PATH}${new URL(link).hash}

Or see all tenants and the administrative events, as the operator:
  ${url}/#api-key=${apiKey}

Search from a terminal. The trust file requires the cosignature of the demo's auditor:
  export QED_ENDPOINT=${url} QED_API_KEY=${apiKey} QED_TRUST=${trustPath}
  qed search --tenant ${tenant} action:role.grant benjamin

Then make the server tamper with an event, and search again. Use the buttons on the page, or
post to /tamper/alter or /tamper/hide, and to /tamper/off to undo it:
  curl -X POST ${url}/tamper/alter

Press Ctrl-C to stop and delete the log.`;
}
