// Refuses a recovery while a sole writer runs on another machine, which would go on accepting
// events that the recovered log lacks. Such a writer replaces its manifest every minute, and marks
// the last one before it stops. So only after a recent crash does a recovery have to wait.
import { parseManifest } from '../archive/manifest.ts';
import { COPY_MARK, MANIFEST } from '../archive/object-names.ts';
import { SILENCE_MS } from '../archive/publish/sole-writer.ts';
import { type ObjectStore } from '../archive/store/object-store.ts';
import { ifValid, QedError } from '../../core/base/errors.ts';
import { sleep } from '../../core/base/sleep.ts';
import { checkStopped, type NodeData } from '../runtime/startup/rebuild.ts';

const POLL_MS = 2_000;

/** `onWait` receives the longest time that this may take. */
export async function checkNoOtherWriter(
  archive: ObjectStore,
  data: NodeData,
  onWait: ((ms: number) => void) | undefined,
): Promise<void> {
  const first = await archive.get(MANIFEST);
  if (!first || !ifValid(() => parseManifest(first.bytes))?.writer?.isRunning) return;
  // A backup has the manifest of a running writer, but no writer of its own.
  if (await archive.get(COPY_MARK)) return;
  // The writer may be this machine's own node.
  await checkStopped(data);
  const remainingMs = SILENCE_MS - (first.ageMs ?? 0);
  if (remainingMs <= 0) return;
  onWait?.(remainingMs);
  const end = performance.now() + remainingMs;
  while (performance.now() < end) {
    await sleep(POLL_MS);
    if ((await archive.get(MANIFEST))?.tag !== first.tag)
      throw new QedError('busy', `cannot recover: another machine writes ${archive.name}`, {
        hint: 'If that machine is the original, stop this one: the log needs no recovery. Otherwise stop its node, keep it off, and repeat this command.',
      });
  }
}
