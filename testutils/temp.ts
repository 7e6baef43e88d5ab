// Gives tests a directory that is removed afterwards, and a port that nobody uses.
import { randomInt } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/**
 * Runs the work with a new empty directory, and removes it with everything in it, also when the
 * work fails.
 */
export async function withTempDir<T>(work: (path: string) => Promise<T>): Promise<T> {
  const path = await mkdtemp(join(tmpdir(), 'qed-test-'));
  try {
    return await work(path);
  } finally {
    await rm(path, { recursive: true, force: true });
  }
}

/**
 * A TCP port on 127.0.0.1 that was free a moment ago. It is below those that systems use for
 * outgoing connections, so that none of these takes it before the server listens, or while the
 * server is down. If the server can listen on port 0 itself, prefer that.
 */
export async function freePort(): Promise<number> {
  for (;;) {
    // fetch and browsers block port 10080.
    const port = randomInt(10_081, 30_000);
    if (await isFree(port)) return port;
  }
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
