// The progress of scrubbing and the known damage, which both survive a restart.
import { readFile } from 'node:fs/promises';
import { z } from 'zod';
import { decodeJson } from '../../../../core/crypto/encoding.ts';
import { TAMPERINGS } from '../../../storage/sealed/damage.ts';
import { type VersionRange } from '../../../storage/sealed/object.ts';

const version = z.int().nonnegative();
/** The next segment, and when the previous one was checked. */
const cursor = z.object({ next: version, time: z.number() });

export const scrubState = z.object({
  local: cursor,
  archive: cursor,
  damage: z.array(
    z.object({
      name: z.string(),
      kind: z.enum(['entries', 'payloads']),
      first: version,
      end: version,
      tampering: z.enum(TAMPERINGS).optional(),
    }),
  ),
});

export type ScrubState = z.output<typeof scrubState>;

/** Starts over if the file is unreadable: scrubbing finds the damage again. */
export async function readScrubState(path: string | undefined, time: number): Promise<ScrubState> {
  const json = path === undefined ? undefined : await readFile(path).then(decodeJson, () => undefined);
  return (
    scrubState.safeParse(json).data ?? { local: { next: 0, time }, archive: { next: 0, time }, damage: [] }
  );
}

/** The segment to check now, if any. The checks of a range are spread evenly over the period. */
export function dueSegment(
  { next, time }: ScrubState['local'],
  {
    first,
    end,
    segmentLength,
    periodMs,
  }: VersionRange & { readonly segmentLength: number; readonly periodMs: number },
  now: number,
): number | undefined {
  const segments = Math.ceil((end - first) / segmentLength);
  // A clock that was set back must not suspend scrubbing.
  if (Math.abs(now - time) * segments < periodMs) return undefined;
  return next >= first && next < end ? next : first;
}
