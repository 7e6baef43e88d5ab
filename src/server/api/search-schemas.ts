// The parameters and responses of the search routes, for validation and the OpenAPI document.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { fieldsOf } from '../../core/base/json.ts';
import { decodeDecimal } from '../../core/crypto/encoding.ts';
import { jsonBody } from '../http-toolkit/request-body.ts';
import { listResponse, TEXT_EXPECTED, time, version } from '../http-toolkit/schemas.ts';
import { validate } from '../http-toolkit/validation.ts';
import { PAGE_ENCODINGS } from '../../core/protocol/proofs/page-events.ts';
import { FIELD_CHARS_MAX } from '../../core/search/parse.ts';
import {
  BUCKETS_MAX,
  BY_FIELDS_MAX,
  CURSOR_CHARS_MAX,
  LANGUAGE_VERSION,
  NOTHING_UNSEARCHED,
  PAGE_EVENTS_DEFAULT,
  PAGE_EVENTS_MAX,
  TIMEOUT_MS_DEFAULT,
  TIMEOUT_MS_MAX,
  TOP_DEFAULT,
  TOP_MAX,
} from '../../core/search/wire.ts';

const text = z.string(TEXT_EXPECTED);
const flag = z.boolean('expected true or false');
const count = z.int().min(0);

function between(min: number, max: number) {
  const expected = `expected an integer from ${min} to ${max}`;
  return z.int(expected).min(min, expected).max(max, expected);
}

const bound = (side: string) =>
  z
    .union([text, z.int()])
    .optional()
    .describe(
      `${side} time, inclusive: an age such as 1h, a UTC day, a timestamp or milliseconds since 1970`,
    );

const searchParameters = z.strictObject({
  q: text.optional().meta({ description: 'the query; default: every event', examples: ['outcome:failure'] }),
  tenant: text
    .optional()
    .describe(
      'the name of a tenant, or empty for the default tenant; default: all that the credential may read',
    ),
  since: bound('earliest'),
  until: bound('latest'),
  time: z
    .enum(['event', 'log'])
    .optional()
    .describe('the time for the range, the histogram and sorting; default: event, which the payload states'),
  from: version.optional().describe('first version, inclusive'),
  to: version.optional().describe('last version, inclusive'),
  at: version.optional().describe('searches the snapshot of an earlier response; default: the latest'),
  timeoutMs: between(1, TIMEOUT_MS_MAX)
    .optional()
    .describe(`how long to search; default: ${TIMEOUT_MS_DEFAULT}`),
});

export const pageParameters = searchParameters.extend({
  sort: z.enum(['version', 'time']).optional().describe('default: version, the order of the log'),
  order: z.enum(['desc', 'asc']).optional().describe('default: desc, newest first'),
  limit: between(1, PAGE_EVENTS_MAX).optional().describe(`events per page; default: ${PAGE_EVENTS_DEFAULT}`),
  cursor: text
    .max(CURSOR_CHARS_MAX)
    .optional()
    .describe('`next` of the previous page, whose parameters must be repeated'),
  proofs: flag.optional().describe('adds `proof`, which shows that the events are in the log'),
  encoding: z
    .enum(PAGE_ENCODINGS)
    .optional()
    .describe('of `proof`; with compact, only the proof has the payloads and labels; default: readable'),
});

export const statsParameters = searchParameters.extend({
  by: z
    .array(text.min(1).max(FIELD_CHARS_MAX))
    .max(BY_FIELDS_MAX)
    .optional()
    .describe('the fields whose most frequent values to count; in a URL, repeated or separated by commas'),
  top: between(1, TOP_MAX).optional().describe(`values per field; default: ${TOP_DEFAULT}`),
  buckets: between(2, BUCKETS_MAX).optional().describe('adds a histogram with at most this many buckets'),
  fields: flag.optional().describe('adds the field names of all events in the scope and range'),
});

export const pageBody = pageParameters.meta({
  id: 'SearchRequest',
  examples: [{ q: 'outcome:failure', since: '1h', limit: 10 }],
});
export const statsBody = statsParameters.meta({
  id: 'SearchStatsRequest',
  examples: [{ q: 'outcome:failure', by: ['actor.id'], buckets: 24 }],
});

/** Reads the body of a POST, or else the URL, whose unknown parameters were already refused. */
export function readParameters<Schema extends z.ZodObject<Record<string, z.ZodOptional>>>(
  schema: Schema,
  request: FastifyRequest,
): z.output<Schema> {
  if (request.method === 'POST') return jsonBody(schema, request);
  const { stale: _readBefore, ...inUrl } = fieldsOf(request.query);
  const typed = Object.entries(inUrl).map(([name, value]) => [
    name,
    fromUrl(schema.shape[name]!.unwrap(), value),
  ]);
  return validate(schema, Object.fromEntries(typed));
}

/** Gives a value the type that it would have in JSON. Leaves an invalid one for the schema. */
function fromUrl(type: unknown, value: unknown): unknown {
  if (type instanceof z.ZodArray) return [value].flat().flatMap((item) => String(item).split(','));
  if (typeof value !== 'string') return value;
  if (type instanceof z.ZodNumber) return decodeDecimal(value) ?? value;
  if (type instanceof z.ZodUnion) return timeFromUrl(value);
  return type instanceof z.ZodBoolean && (value === 'true' || value === 'false') ? value === 'true' : value;
}

function timeFromUrl(value: string): string | number {
  // Fewer digits are more likely a year, a date or seconds, which must not pass for 1970.
  if (/^(?:0|\d{12,13})$/.test(value)) return Number(value);
  // The plus sign of a zone arrives as a space, unless it was encoded.
  return value.replace(/(T[\d:.]+) (?=\d\d:\d\d$)/, '$1+');
}

const common = {
  at: version.nullable().describe('the version of the snapshot; null if the log is empty'),
  language: count.describe('the version of the query language'),
  unsearched: z
    .strictObject({
      erased: count,
      expired: count,
      notStored: count.describe('logged as a digest only'),
      withheld: count.describe('the node lacks a payload that it should have, so the result is incomplete'),
      undecided: count.describe('truncated, so that the query is neither true nor false'),
    })
    .describe(
      'the events of the scope that could not be searched, perhaps without those that lack a label of the query; pages by version add up',
    ),
  notes: z
    .array(
      z.strictObject({
        kind: text,
        message: text,
        query: text.nullable().describe('the query to run instead'),
      }),
    )
    .describe('likely mistakes in the query, such as a field that no event has'),
};
const COMMON_EXAMPLE = { at: 7, language: LANGUAGE_VERSION, unsearched: NOTHING_UNSEARCHED, notes: [] };
const EXAMPLE_TIME = Date.UTC(2026, 2, 1);
const EXAMPLE_EVENT = { actor: { id: 'usr_81' }, outcome: 'failure' };

const match = z.strictObject({
  version,
  tenant: text.nullable().describe('null for the default tenant'),
  eventTime: z.int().describe('when it happened according to its payload, in milliseconds since 1970'),
  time: time.describe('when it was logged, in milliseconds since 1970'),
  labels: z.array(text).optional(),
  event: text.optional().describe('the exact payload, if it is text'),
  eventBase64: text.optional().describe('the exact payload otherwise'),
  json: z.unknown().optional().describe('the payload as it was written, if it is a JSON object or array'),
});

export const pageResponse = z
  .strictObject({
    events: z.array(match),
    next: text
      .nullable()
      .describe('the cursor of the next page; only null means that there are no more matches'),
    ...common,
    proof: listResponse
      .nullable()
      .optional()
      .describe('with `proofs`: the same events; null if the log is empty'),
  })
  .meta({
    id: 'SearchPage',
    examples: [
      {
        events: [
          {
            version: 7,
            tenant: 'acme',
            eventTime: EXAMPLE_TIME,
            time: EXAMPLE_TIME,
            labels: [],
            event: JSON.stringify(EXAMPLE_EVENT),
            json: EXAMPLE_EVENT,
          },
        ],
        next: null,
        ...COMMON_EXAMPLE,
      },
    ],
  });

const topValues = z.strictObject({
  values: z.array(z.strictObject({ value: text, count })).describe('the most frequent first'),
  other: count.describe('the occurrences of the values that are not listed'),
  missing: count.describe('the matches without the field'),
  isApproximate: flag.describe(
    'the values were too many or too long: counts may be too low, and values absent',
  ),
});

export const statsResponse = z
  .strictObject({
    count: count.describe('the number of matches'),
    by: z.record(text, topValues),
    histogram: z
      .strictObject({ widthMs: count, buckets: z.array(z.strictObject({ start: z.int(), count })) })
      .nullable(),
    fields: z
      .strictObject({ names: z.array(z.strictObject({ name: text, count })), isTruncated: flag })
      .nullable(),
    ...common,
  })
  .meta({
    id: 'SearchStats',
    examples: [
      {
        count: 1,
        by: {
          'actor.id': { values: [{ value: 'usr_81', count: 1 }], other: 0, missing: 0, isApproximate: false },
        },
        histogram: { widthMs: 1_000, buckets: [{ start: EXAMPLE_TIME, count: 1 }] },
        fields: null,
        ...COMMON_EXAMPLE,
      },
    ],
  });
