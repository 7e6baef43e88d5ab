// The liveness properties of the fault suite, and their time limits.
import { z } from 'zod';
import { urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import {
  fetchJson,
  fetchSnapshot,
  until,
  untilAgree,
  untilSettled,
} from '../../../cmd/cluster/local/node-status.ts';
import { parseManifest } from '../../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../../src/server/archive/object-names.ts';
import { type FaultArchive } from './archive.ts';
import { type Gateway } from './deployment.ts';
import { tryRequest } from './requests.ts';

/** A node may report ready for this long without acknowledging an append. */
export const APPEND_LIMIT_MS = 15_000;
/** For each step of the recovery after a fault. */
export const RECOVERY = { limitMs: 60_000, everyMs: 200 };

export async function isReady(cluster: Cluster, node: ClusterNode): Promise<boolean> {
  return (await tryRequest(cluster, `${urlOf(node)}/readyz`, { timeoutMs: 2_000 })) !== undefined;
}

/**
 * Measures how long a node reports ready without acknowledging an append. Intervals accumulate, so
 * that flapping readiness does not hide a stall.
 */
export class StallTimer {
  longestMs = 0;
  #stalledMs = 0;
  #lastReadyAt: number | undefined;

  recordProbe(ready: boolean, now: number): void {
    if (ready) this.#stalledMs += now - (this.#lastReadyAt ?? now);
    this.#lastReadyAt = ready ? now : undefined;
    this.longestMs = Math.max(this.longestMs, this.#stalledMs);
  }

  recordAppend(): void {
    this.#stalledMs = 0;
    this.#lastReadyAt = undefined;
  }
}

const gatewayStatus = z.looseObject({ next: z.int(), acknowledged: z.int() });

/** Waits until the gateway, every node and the archive have caught up. Returns that version. */
export async function waitForCatchUp(
  cluster: Cluster,
  gateway: Gateway,
  archive: FaultArchive,
): Promise<number> {
  const { node: leader } = await untilSettled(cluster, RECOVERY.limitMs);
  const status = () => fetchJson(cluster, gateway, 'http', '/status', gatewayStatus, RECOVERY.limitMs);
  const { next } = await status();
  await until({ what: `the gateway delivers ${next} events`, ...RECOVERY }, async () =>
    (await status()).acknowledged >= next ? true : undefined,
  );
  const { version } = await fetchSnapshot(cluster, leader, 'latest');
  await untilAgree(cluster, version, RECOVERY);
  await waitForArchive(archive, version, RECOVERY.limitMs);
  return version;
}

export async function waitForArchive(
  { store }: FaultArchive,
  version: number,
  limitMs: number,
): Promise<void> {
  await until({ what: `the archive reaches version ${version}`, ...RECOVERY, limitMs }, async () => {
    const manifest = await store.get(MANIFEST).catch(() => undefined);
    return manifest && parseManifest(manifest.bytes).size > version ? true : undefined;
  });
}
