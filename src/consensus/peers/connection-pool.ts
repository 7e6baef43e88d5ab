// Keep-alive pool for frequent peer requests, where the TLS handshake would dominate the cost. A
// connection is closed when its member leaves or changes key or address.
import { Agent } from 'node:http';
import { connectTo, type Credentials } from './mutual-tls.ts';
import { type MemberRecord } from './members.ts';

export interface ConnectionPool {
  readonly agent: (to: MemberRecord) => Agent;
  /** Closes connections to all peers not listed. */
  readonly retain: (members: readonly MemberRecord[]) => void;
  readonly close: () => void;
}

/** Below the server's 15 s idle timeout, so that a request never races with a close. */
const IDLE_MS = 12_000;

export function createConnectionPool(credentials: Credentials, connectMs: number): ConnectionPool {
  const pool = new Map<string, Agent>();
  const nameOf = ({ id, raftAddr }: MemberRecord): string => `${id} ${raftAddr}`;

  function agent(to: MemberRecord): Agent {
    const name = nameOf(to);
    const known = pool.get(name);
    if (known) return known;
    const made = new Agent({ keepAlive: true, maxSockets: 2, timeout: IDLE_MS });
    Object.assign(made, {
      createConnection(_options: unknown, done: (error: unknown, socket?: unknown) => void): void {
        connectTo(to, credentials, { timeoutMs: connectMs }).then(
          (socket) => done(null, socket),
          (error: unknown) => done(error),
        );
      },
    });
    pool.set(name, made);
    return made;
  }

  return {
    agent,
    retain(members) {
      const wanted = new Set(members.map(nameOf));
      for (const [name, one] of pool) {
        if (wanted.has(name)) continue;
        one.destroy();
        pool.delete(name);
      }
    },
    close() {
      for (const one of pool.values()) one.destroy();
      pool.clear();
    },
  };
}
