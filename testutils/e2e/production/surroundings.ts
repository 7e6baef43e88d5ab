// What a machine in production works with: its bucket, an application, and customers' SIEMs.
import { once } from 'node:events';
import { createServer, request, type IncomingMessage, type ServerResponse } from 'node:http';
import { type AddressInfo } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { text } from 'node:stream/consumers';
import pg from 'pg';
import { SILENCE_MS } from '../../../src/server/archive/publish/sole-writer.ts';
import { type Cleanup } from '../../../src/core/base/cleanup.ts';
import { seaweedFs, startObjectStore, type S3Server } from '../harness/object-store.ts';
import { findPostgres, startPostgres, type PostgresServer } from '../harness/postgres-server.ts';
import { readPolicies } from './instructions.ts';

export const TENANT = 't-5f0c9a';

/** Resolves with the server's URL. If `respond` rejects, the connection is reset. */
export async function serve(
  { defer }: Cleanup,
  respond: (request: IncomingMessage, response: ServerResponse) => Promise<unknown>,
): Promise<string> {
  const server = createServer(
    (incoming, response) => void respond(incoming, response).catch(() => response.destroy()),
  );
  await once(server.listen(0, '127.0.0.1'), 'listening');
  defer(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** SeaweedFS, which enforces the IAM policies of the page, behind a network that can fail. */
export interface Storage {
  readonly url: string;
  /** The administrator's direct access. */
  readonly server: S3Server;
  /** The requests to `url` that a policy has refused. */
  readonly denied: readonly string[];
  network: 'up' | 'down';
  /** The requests that the network has dropped. */
  dropped: number;
}

export async function startStorage(cleanup: Cleanup): Promise<Storage> {
  const server = await startObjectStore((path, port) => seaweedFs(path, port, readPolicies()));
  cleanup.defer(server.close);
  await server.send('example-audit');
  const denied: string[] = [];
  const url = await serve(cleanup, async (incoming, response) => {
    if (storage.network === 'down') {
      storage.dropped++;
      throw new Error('the network is down');
    }
    const { method, url: path, headers } = incoming;
    const sent = request(server.env['AWS_ENDPOINT_URL']!, { method, path, headers, agent: false });
    const [[answer]] = await Promise.all([
      once(sent, 'response') as Promise<[IncomingMessage]>,
      pipeline(incoming, sent),
    ]);
    if (answer.statusCode === 403) denied.push(`${method} ${path} ${headers.authorization?.split('/')[0]}`);
    // A recovery waits until the manifest of a crashed node is old, as it is once an operator
    // arrives.
    const modified = Date.parse(answer.headers['last-modified'] ?? '');
    if (modified) answer.headers['last-modified'] = new Date(modified - SILENCE_MS).toUTCString();
    await pipeline(answer, response.writeHead(answer.statusCode!, answer.headers));
  });
  const storage: Storage = { url, server, denied, network: 'up', dropped: 0 };
  return storage;
}

/** An application with two streams, of which one has a broken destination. */
export interface Application {
  readonly url: string;
  readonly database: PostgresServer;
  /** The invoices whose events have reached the working destination. */
  readonly streamed: ReadonlySet<number>;
  /** Commits the payment of one invoice, and rolls back that of another. */
  readonly pay: () => Promise<void>;
  readonly paid: () => Promise<number[]>;
  list: 'working' | 'failing';
  /** The address of a running examples/audit-trail, which then serves all other requests. */
  example?: string | undefined;
}

const PAY = `WITH paid AS (INSERT INTO invoices DEFAULT VALUES RETURNING id)
  SELECT qed.audit('${TENANT}', '{"action":"invoice.paid","actor":{"id":"usr_81"}}'::jsonb
    || jsonb_build_object('metadata', jsonb_build_object('invoice', id))) FROM paid`;

export function invoicesIn(events: string): number[] {
  return Array.from(events.matchAll(/"invoice": ?(\d+)/g), ([, id]) => Number(id));
}

async function forward({ method, url, headers }: IncomingMessage, body: string, origin: string) {
  const sent = request(origin + url!, { method, headers, agent: false }).end(body);
  const [answer] = (await once(sent, 'response')) as [IncomingMessage];
  const type = answer.headers['content-type'] ?? 'text/plain';
  return { status: answer.statusCode!, type, body: await text(answer) };
}

export async function startApplication(cleanup: Cleanup, feedSecret: () => string): Promise<Application> {
  const database = await startPostgres(findPostgres()!);
  cleanup.defer(database.stop);
  database.sql('CREATE TABLE invoices (id serial)');
  const pool = new pg.Pool({ connectionString: database.url }).on('error', () => undefined);
  cleanup.defer(() => pool.end());
  const streamed = new Set<number>();
  const url: string = await serve(cleanup, async (incoming, response) => {
    const body = await text(incoming);
    if (incoming.url === '/working') {
      for (const id of invoicesIn(body)) streamed.add(id);
      return response.end();
    }
    const forwarded = application.example && (await forward(incoming, body, application.example));
    if (incoming.url !== '/internal/feeds' && forwarded)
      return response.writeHead(forwarded.status, { 'content-type': forwarded.type }).end(forwarded.body);
    if (incoming.url !== '/internal/feeds' || application.list === 'failing')
      return response.writeHead(500).end();
    if (incoming.headers.authorization !== `Bearer ${feedSecret()}`) return response.writeHead(401).end();
    const feeds = ['working', 'broken'].map((name) => ({
      name,
      tenant: TENANT,
      start: 'beginning',
      url: `${url}/${name}`,
    }));
    if (forwarded) feeds.push(...(JSON.parse(forwarded.body) as { feeds: typeof feeds }).feeds);
    return response.setHeader('content-type', 'application/json').end(JSON.stringify({ feeds }));
  });
  const application: Application = {
    url,
    database,
    streamed,
    pay: async () => {
      await pool.query(`BEGIN; ${PAY}; ROLLBACK; BEGIN; ${PAY}; COMMIT`);
    },
    paid: async () =>
      (await pool.query<{ id: number }>('SELECT id FROM invoices ORDER BY id')).rows.map(({ id }) => id),
    list: 'working',
  };
  return application;
}
