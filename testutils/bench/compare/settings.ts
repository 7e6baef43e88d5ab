// The options of `npm run bench compare`, which docs/design/comparison.md describes.
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { ROWS, type RowId } from './results.ts';

export const IDS = Object.keys(ROWS) as RowId[];

const text = { type: 'string' } as const;
const { values } = parseArgs({
  options: { only: text, events: text, seconds: text, runs: text, warmup: text, baseline: text, json: text },
});

export const settings = z
  .object({
    only: z.array(z.enum(IDS)).default(IDS),
    events: z.coerce.number().int().min(20_000).default(300_000),
    seconds: z.coerce.number().positive().default(1),
    runs: z.coerce.number().int().positive().default(7),
    /** Seconds for each system in one round of a warm-up. With 0, there is none. */
    warmup: z.coerce.number().min(0).default(2),
    baseline: z
      .string()
      .transform((path) => resolve(path))
      .refine((path) => existsSync(resolve(path, 'dist/bin/qed.js')), 'not a built checkout of qed')
      .optional(),
    json: z.string().optional(),
  })
  .parse({ ...values, only: values.only?.split(',') });

export const wants = (...ids: readonly RowId[]): boolean => ids.some((id) => settings.only.includes(id));
