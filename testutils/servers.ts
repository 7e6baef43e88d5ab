// Whole servers in this process, each with a data directory that can be copied and put back.
import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { createKeyFiles } from '../src/crypto/keys.ts';
import { LOG_KEY } from '../src/crypto/vkey.ts';
import { singleKey } from '../src/http/auth.ts';
import { digestOf } from '../src/server/bodies.ts';
import { startServer, type Server, type ServerOptions } from '../src/server/server.ts';
import { freePort, withTempDir } from './temp.ts';
import { silent } from './silent.ts';

const KEY = 'key-of-the-operator';
export const anyPort = { address: { host: '127.0.0.1', port: 0 }, flag: '--an-addr', isPortFree: false };

/** What a whole server needs: free ports of this machine, and nobody has to show an API key. */
export function serverOptions(path: string, more: Partial<ServerOptions> = {}): ServerOptions {
  return {
    path,
    now: Date.now,
    http: anyPort,
    management: anyPort,
    metrics: anyPort,
    access: () => ({ keys: [], readsNeedKey: false }),
    logger: silent,
    software: 'qed test',
    ...more,
  };
}

export interface World {
  readonly path: string;
  readonly start: (name: string, more?: Partial<ServerOptions>) => Promise<Server>;
  readonly stop: (...servers: Server[]) => Promise<void>;
  /** What a backup of the directory of a stopped node would be, and putting it back. */
  readonly copy: (name: string) => Promise<void>;
  readonly putBack: (name: string) => Promise<void>;
}

export function withWorld(work: (world: World) => Promise<void>): Promise<void> {
  return withTempDir(async (path) => {
    const logKeyPath = join(path, 'log_key.pem');
    createKeyFiles(logKeyPath, { name: 'log', type: LOG_KEY });
    const servers = new Set<Server>();
    /** Two that start at once find each other only where they were. */
    const ports = new Map<string, number>();
    async function stop(...some: Server[]): Promise<void> {
      for (const server of some) servers.delete(server);
      await Promise.all(some.map((server) => server.close(0)));
    }
    const world: World = {
      path,
      async start(name, more = {}) {
        const port = ports.get(name) ?? (await freePort());
        ports.set(name, port);
        const server = await startServer(
          serverOptions(join(path, name), {
            logKeyPath,
            nodeId: name,
            raft: { ...anyPort, address: { host: '127.0.0.1', port } },
            access: () => ({ keys: [singleKey(KEY)], readsNeedKey: false }),
            meetMs: 100,
            ...more,
          }),
        );
        servers.add(server);
        return server;
      },
      stop,
      copy: (name) => cp(join(path, name), join(path, `${name}.copy`), { recursive: true }),
      async putBack(name) {
        await rm(join(path, name), { recursive: true });
        await cp(join(path, `${name}.copy`), join(path, name), { recursive: true });
      },
    };
    try {
      await work(world);
    } finally {
      await stop(...servers);
    }
  });
}

export const joining = (...members: Server[]): Partial<ServerOptions> => ({
  join: { addresses: members.map(({ addresses }) => addresses.mgmtAddr ?? ''), apiKey: KEY, isTls: false },
});

export async function add(server: Server, event: string): Promise<{ status: number; code?: string }> {
  const answer = await fetch(`http://${server.addresses.httpAddr}/events`, {
    method: 'POST',
    headers: { 'api-key': KEY, 'content-type': 'application/json' },
    body: JSON.stringify({ event }),
  });
  const { code } = (await answer.json()) as { code?: string };
  return { status: answer.status, ...(code === undefined ? {} : { code }) };
}

export const codeOf = ({ node }: Server): string | undefined => node.health().error?.code;
export const isReady = ({ node }: Server): boolean => node.health().isReady;
export const has = ({ node }: Server, event: string): boolean =>
  node.membership(digestOf(event)).proof.exists;

/** The status codes of the health endpoints, and the value of `qed_ready`. */
export async function probes({ addresses }: Server) {
  const get = (path: string, method = 'HEAD') => fetch(`http://${addresses.metricsAddr}${path}`, { method });
  return {
    livez: (await get('/livez')).status,
    readyz: (await get('/readyz')).status,
    healthcheck: (await get('/healthcheck')).status,
    metric: Number(/^qed_ready (\d)$/m.exec(await (await get('/metrics', 'GET')).text())?.[1]),
  };
}
