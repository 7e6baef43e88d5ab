// The options of the search benchmark.
import { parseArgs } from 'node:util';
import { z } from 'zod';

/** In the order in which they run. */
export const PART_NAMES = [
  'size',
  'presets',
  'fairness',
  'steady',
  'cpu',
  'single',
  'writers',
  'bulk',
  'import',
  'victoria',
  'recent',
  'text',
  'erasure',
  'tools',
  'complete',
] as const;

const schema = z.object({
  /** The parts to run, separated by commas. */
  parts: z
    .string()
    .default(PART_NAMES.join())
    .transform((names) => names.split(','))
    .pipe(z.array(z.enum(PART_NAMES))),
  /** The size of each log. */
  events: z.coerce.number().int().min(2_000).default(200_000),
  /** Keeps the logs for later runs. The parts from `cpu` to `victoria` always load new ones. */
  dir: z.string().optional(),
  /** CloudTrail records as NDJSON, instead of generated ones. A short file is repeated. */
  file: z.string().optional(),
  /** A stopped node's data directory with those records, to copy instead of loading them. */
  log: z.string().optional(),
  /** A built checkout to compare with, in the parts `cpu` to `import`, `erasure` and `complete`. */
  baseline: z.string().optional(),
  /** The duration of each measurement under load. */
  seconds: z.coerce.number().positive().default(15),
  /** How often each build runs each search of the part `complete`. */
  turns: z.coerce.number().int().positive().default(3),
  /** The memory limit of each node. */
  memory: z.string().default('1G'),
});

const options = Object.keys(schema.shape).map((name) => [name, { type: 'string' }] as const);

export const settings = schema.parse(parseArgs({ options: Object.fromEntries(options) }).values);
