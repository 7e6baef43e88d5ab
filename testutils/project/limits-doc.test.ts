// The table in docs/reference/limits.md is written by hand. Each value that the code exports as a
// constant must equal that constant.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ACTORS_MAX } from '../../src/client/viewer/messages.ts';
import { MEMORY_MIN } from '../../src/core/base/memory/budget.ts';
import { CANONICAL_DEPTH_MAX } from '../../src/core/crypto/canonical.ts';
import { NAME_BYTES_MAX } from '../../src/core/crypto/vkey.ts';
import { RULE_LABELS_MAX } from '../../src/core/protocol/label-rules/derive.ts';
import { POINTER_BYTES_MAX, RULES_MAX } from '../../src/core/protocol/label-rules/rule.ts';
import { LABEL_BYTES_MAX, LABELS_MAX } from '../../src/core/protocol/labels.ts';
import * as protocol from '../../src/core/protocol/limits.ts';
import { MEMBERSHIPS_MAX } from '../../src/core/protocol/proofs/multiproof.ts';
import { ERASURE_RANGES_MAX, ERASURE_VERSIONS_MAX } from '../../src/core/protocol/system-events/erasure.ts';
import { TENANT_NAME_BYTES_MAX } from '../../src/core/protocol/tenant.ts';
import { RANGE_MAX } from '../../src/core/protocol/writer-identity.ts';
import * as query from '../../src/core/search/parse.ts';
import * as search from '../../src/core/search/wire.ts';
import { FILES_MAX } from '../../src/core/verify/saved/exports/compare.ts';
import { BATCH_BYTES_MAX, BATCH_ITEMS_MAX } from '../../src/delivery/feed/batches.ts';
import { FEEDS_MAX, LIST_BYTES_MAX } from '../../src/delivery/feed/list.ts';
import { CLAIMS_MAX } from '../../src/server/administration/gateway-ranges/claim-quota.ts';
import { MEMBERS_MAX } from '../../src/server/consensus/peers/members.ts';
import { SNAPSHOT_BYTES_MAX } from '../../src/server/gossip/snapshots.ts';
import { EVENT_LIMITS } from '../../src/server/ingest/http/append-bodies.ts';
import { SHIPPED_BYTES_MAX } from '../../src/server/ingest/http/shipper-requests.ts';
import { AHEAD_MS_MAX } from '../../src/server/runtime/safety/clock-skew.ts';
import { LIMITS } from '../../src/web/explorer/results.ts';
import { CHECK_BYTES } from '../../src/web/viewer/search-limits.ts';
import { ROOT } from './sources.ts';

/** The constant of each row, with sizes in bytes and times in milliseconds. */
const CONSTANTS = {
  'Size of an event': protocol.EVENT_BYTES_MAX,
  'Nesting of a JSON event': CANONICAL_DEPTH_MAX,
  'JSON values in the request for one event': EVENT_LIMITS.valuesMax,
  'Labels that you give an event': LABELS_MAX,
  'Size of a label that you give': LABEL_BYTES_MAX,
  'Events in a bulk append': protocol.BATCH_EVENTS_MAX,
  'Labels in a bulk append, with the derived ones': protocol.REQUEST_LABELS_MAX,
  'Distinct labels in a bulk append': protocol.DISTINCT_LABELS_MAX,
  "Body of a shipper's request, also after decompression": SHIPPED_BYTES_MAX,
  'Label rules in one set': RULES_MAX,
  "Size of a rule's JSON Pointer": POINTER_BYTES_MAX,
  'Values that one rule indexes in an event, such as its targets': RULE_LABELS_MAX,
  'Name of a tenant': TENANT_NAME_BYTES_MAX,
  'Origin of a log': NAME_BYTES_MAX,
  'Length of a query': query.QUERY_CHARS_MAX,
  'Words, phrases and wildcards of a query': query.PATTERN_CHARS_MAX,
  'Nesting of a query': query.NESTING_MAX,
  'Name of a field in a query': query.FIELD_CHARS_MAX,
  'Events in a page of a search': search.PAGE_EVENTS_MAX,
  'Fields in one count': search.BY_FIELDS_MAX,
  'Top values of a field': search.TOP_MAX,
  'Buckets of a histogram': search.BUCKETS_MAX,
  'Time of a search request, by default': search.TIMEOUT_MS_DEFAULT,
  'Time of a search request, at most': search.TIMEOUT_MS_MAX,
  'Download, uncompressed, with which the viewer verifies a search unasked': CHECK_BYTES,
  'The same without a filter, in the console, or if the browser saves data': LIMITS.unaskedBytes,
  'Events in one proof of membership': MEMBERSHIPS_MAX,
  'Exports that `qed verify` compares at once': FILES_MAX,
  'Versions in one erasure request': ERASURE_VERSIONS_MAX,
  'Ranges of versions in one erasure request': ERASURE_RANGES_MAX,
  'Lifetime of a viewer token, at most': protocol.TOKEN_SECONDS_MAX * 1_000,
  "People in the viewer's option `actors`": ACTORS_MAX,
  'Feeds in a list': FEEDS_MAX,
  'Size of a list of feeds': LIST_BYTES_MAX,
  "Events in a feed's request": BATCH_ITEMS_MAX,
  "Size of the events in a feed's request": BATCH_BYTES_MAX,
  'Highest gateway range of a log': RANGE_MAX,
  'Gateway ranges of an API key that is bound to a tenant': CLAIMS_MAX,
  'Members of a cluster': MEMBERS_MAX,
  'Memory of a node, at least': MEMORY_MIN,
  "Lead of a node's clock": AHEAD_MS_MAX,
  'Size of a published snapshot, with its cosignatures': SNAPSHOT_BYTES_MAX,
};

const UNITS = new Map([
  ['MB', 1e6],
  ['MiB', 2 ** 20],
  ['GiB', 2 ** 30],
  ['seconds', 1_000],
  ['minute', 60_000],
  ['hour', 3_600_000],
]);

/** Parses a cell such as "10,000", "256 bytes" or "1 MiB". */
function parseValue(cell: string): number {
  const [digits = '', unit = ''] = cell.split(' ');
  return Number(digits.replaceAll(',', '')) * (UNITS.get(unit) ?? 1);
}

const read = (page: string): string => readFileSync(join(ROOT, 'docs/reference', page), 'utf8');
const rows = read('limits.md')
  .split('\n')
  .filter((line) => line.startsWith('|'))
  .map((line) => {
    const [, name = '', value = '', beyond = ''] = line.split('|').map((cell) => cell.trim());
    return { name, value, beyond };
  });

it('each documented limit equals its constant', () => {
  const documented = rows.map(({ name, value }) => [name, parseValue(value)] as const);
  expect(Object.fromEntries(documented)).toMatchObject(CONSTANTS);
});

it('each error code in the table exists', () => {
  const codes = rows.flatMap(({ beyond }) => /^`[a-z-]+`/.exec(beyond) ?? []);
  const errors = read('errors.md');
  expect(codes.length).toBeGreaterThan(10);
  expect(codes.filter((code) => !errors.includes(`| ${code} |`))).toEqual([]);
});
