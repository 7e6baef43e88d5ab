// Spreads the scan of a search over threads. The SDK starts none in its caller's process.
import { createPool, poolSize, startWorker } from '../../src/core/base/workers.ts';
import { type ScanJob, type ScanResult } from '../../src/core/search/verify/scan/block-scan.ts';
import { scanOnNode } from '../../src/client/search/scan/scan-node.ts';

/** The number of scan threads. Each takes about 35 MB. */
const THREADS = poolSize(3);
/** Each thread has one job to work on and one queued, so that it never waits. */
const JOBS_PER_THREAD = 2;

const pool = createPool<ScanJob, ScanResult>(THREADS, () => startWorker('scan-thread', import.meta.url));
let running = 0;

export async function scanInThreads(job: ScanJob): Promise<ScanResult> {
  if (running >= JOBS_PER_THREAD * THREADS) return scanOnNode(job);
  running++;
  const result = await pool(job, job.bytes.length);
  running--;
  return result ?? scanOnNode(job);
}
