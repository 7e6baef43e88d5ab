// What a growth benchmark has done so far. The file is replaced after every step, for resuming.
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { z } from 'zod';

const schema = z.object({
  /** The log has all generated events below this number, and may have some later ones. */
  written: z.number().default(0),
  /** The number of people whose erasure was begun. */
  leavers: z.number().default(0),
  /** The steps of the import. `end` is the number after its last event. */
  steps: z.array(z.object({ end: z.number(), events: z.number(), seconds: z.number() })).default([]),
  /** The highest resident memory of the node so far. */
  peakBytes: z.number().default(0),
  /** The results, by the size of the log and then by job. */
  sizes: z
    .record(
      z.string(),
      z.record(z.string(), z.object({ commit: z.string(), figures: z.record(z.string(), z.number()) })),
    )
    .default({}),
});

export type Progress = z.infer<typeof schema>;

export const readProgress = (path: string): Progress =>
  schema.parse(existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {});

export function writeProgress(path: string, progress: Progress): void {
  writeFileSync(`${path}.next`, JSON.stringify(progress, undefined, 1));
  renameSync(`${path}.next`, path);
}
