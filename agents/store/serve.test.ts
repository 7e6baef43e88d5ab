// A store starts without reading its snapshots, so it must report damage that it finds later.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import pino from 'pino';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { openLevelStore } from '../../src/server/storage/level.ts';
import { rowKey } from '../../src/server/storage/numbered-rows.ts';
import { put } from '../../src/server/storage/store.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { CHECKED_LATER } from './database.ts';
import { serveStore } from './serve.ts';

const ROWS = 64;
const keyOf = (version: number): Uint8Array => rowKey(0x73, version);

/** Writes several tables, of which the middle ones have only snapshots. */
async function fill(path: string): Promise<void> {
  const store = await openLevelStore(path);
  const rows = Array.from({ length: ROWS }, (_, at) =>
    put(keyOf(at), encodeUtf8(`row ${at}`.padEnd(100_000))),
  );
  // LevelDB splits a table only when it merges it with another.
  for (const writes of [rows, rows.slice(0, 1)]) {
    await store.write(writes);
    await store.compact([keyOf(0), keyOf(ROWS)]);
  }
  await store.close();
}

function damageMiddleRow(path: string): void {
  for (const name of readdirSync(path)) {
    const bytes = readFileSync(join(path, name));
    const at = bytes.indexOf(`row ${ROWS / 2} `);
    if (at >= 0) writeFileSync(join(path, name), bytes.fill(0, at, at + 1));
  }
}

async function healthAfterCheck(path: string) {
  const store = await openLevelStore(path, { checkedLater: CHECKED_LATER });
  let checked = Promise.resolve();
  const address = { address: { host: '127.0.0.1', port: 0 }, flag: '--http-addr', allowPortFallback: false };
  const { metricsAddr, close } = await serveStore({
    store,
    verifyDeferred: () => (checked = store.verifyDeferred()),
    http: address,
    metrics: address,
    access: () => ({ keys: [] }),
    logger: pino({ level: 'silent' }),
  });
  try {
    await Promise.allSettled([checked]);
    const { status } = await fetch(`http://${metricsAddr}/healthcheck`);
    const metrics = await (await fetch(`http://${metricsAddr}/metrics`)).text();
    return { status, degraded: /^qed_store_degraded (\d)$/m.exec(metrics)?.[1] };
  } finally {
    await close();
  }
}

it.each([
  ['intact', () => undefined, { status: 200, degraded: '0' }],
  ['damaged', damageMiddleRow, { status: 503, degraded: '1' }],
])('reports %s snapshots in its health and its metrics', (_name, damage, expected) =>
  withTempDir(async (path) => {
    await fill(path);
    damage(path);
    expect(await healthAfterCheck(path)).toEqual(expected);
  }),
);
