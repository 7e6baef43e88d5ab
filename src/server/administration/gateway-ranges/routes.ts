// The API for gateways: list and claim ranges, append at an offset, and recover receipts.
import { type FastifyRequest } from 'fastify';
import { z } from 'zod';
import { ownerOf, SECRET_BYTES } from '../../../core/protocol/gateway-owner.ts';
import { BATCH_EVENTS_MAX } from '../../../core/protocol/limits.ts';
import { gatewaySaltKey } from '../../../core/protocol/salt.ts';
import { gatewayClaimEvent, OWNER_BYTES } from '../../../core/protocol/system-events/gateway-claim.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { parseWriter, RANGE_MAX } from '../../../core/protocol/writer-identity.ts';
import { isApplication, isConfined } from '../../http-toolkit/auth.ts';
import { BOUND_RANGE_MIN, createClaimQuota } from './claim-quota.ts';
import { RangeTable, type RangeRow } from './table.ts';
import { randomSeed, type AppendRequest } from '../../state/request.ts';
import { decodeDecimal, decodeHex, encodeHex, equalBytes, isUnicode } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { bulkReceiptJson, loadReceipt } from '../../runtime/read/receipt-json.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { QedError } from '../../../core/base/errors.ts';
import { createTenantShare } from '../../http-toolkit/tenant-resource-limit.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { sendJson, type App } from '../../http-toolkit/create-server.ts';
import { type Node, type ArchiveProgress } from '../../runtime/node.ts';
import { addedBulkResponse, version, decimal } from '../../http-toolkit/schemas.ts';
import { tenantFromSecret } from '../../../core/protocol/tenant.ts';
import { tenantIdIn } from '../../state/retention.ts';

const RANGES_MAX = 1_000;
/** A request of a hundred bytes can ask for megabytes, and never read them. */
const TENANT_RECEIPT_EVENTS_MAX = 2 * BATCH_EVENTS_MAX;
const LINEARIZE_MS = 10_000;

const range = z.int().min(0).max(RANGE_MAX);

const gatewayRow = z
  .strictObject({
    range: range.describe('its events are labelled "gateway:" followed by this number'),
    owner: z.string().nullable().describe('a hash of its secret; null if the range is unclaimed'),
    next: version.describe('the offset of its next event'),
  })
  .meta({ id: 'Gateway' });

const gatewayPosition = gatewayRow
  .extend({
    archivedSize: version.optional().describe('the number of archived entries; absent without an archive'),
  })
  .meta({ id: 'GatewayPosition' });

const gatewayList = z
  .strictObject({
    gateways: z.array(gatewayRow).describe('ordered by range'),
    free: range.nullable().describe('the first unused range that this key can claim'),
  })
  .meta({ id: 'Gateways' });

const listQuery = z.object({
  from: decimal(RANGE_MAX).describe(`the first range; ${RANGES_MAX} are listed at most`),
  owner: z.string().optional().describe('lists only the ranges of this owner'),
});

export const gatewayHeaders = z.object({
  'qed-gateway': z.string().optional().describe('for gateways: the range, instead of an idempotency key'),
  'qed-gateway-secret': z.string().optional().describe('the secret of the gateway, as 32 hex digits'),
  'qed-gateway-salt': z.string().optional().describe('32 hex digits that replace the secret in the salts'),
  'qed-gateway-offset': z.string().optional().describe('the offset of the first event in the range'),
});

const rangeParams = z.object({
  range: z
    .string()
    .describe('decimal')
    .meta({ examples: ['1'] }),
});

const secretField = z.string().describe('the secret of the gateway, as 32 hex digits');

const EXAMPLE_SECRET = '0123456789abcdef'.repeat(2);

const claimBody = z
  .strictObject({
    secret: secretField,
    offset: version
      .max(2 ** 52, 'expected an integer from 0 to 2^52')
      .describe('the offset of its first event'),
    follows: z
      .strictObject({ range, why: z.string().max(340).refine(isUnicode) })
      .optional()
      .describe('its previous range, and why that was left'),
  })
  .meta({ id: 'GatewayClaim', examples: [{ secret: EXAMPLE_SECRET, offset: 0 }] });

const receiptBody = z
  .strictObject({
    secret: secretField,
    offset: version.describe('the offset of the first event'),
    limit: z.int().min(1).max(BATCH_EVENTS_MAX).describe('the maximum number of events'),
  })
  .meta({ id: 'GatewayReceiptRequest', examples: [{ secret: EXAMPLE_SECRET, offset: 0, limit: 100 }] });

const config = { scope: 'offsets' } as const;

export function gatewayRoutes(app: App, node: Node, { archivedSize }: ArchiveProgress): void {
  const freeForUnbound = freeRangeFrom(node, 1);
  const freeForBound = freeRangeFrom(node, BOUND_RANGE_MIN);
  app.get(
    '/gateways',
    {
      config,
      schema: {
        querystring: listQuery,
        tags: ['node'],
        operationId: 'listGateways',
        summary: 'List gateways and their offsets',
        response: { 200: gatewayList },
      },
    },
    (request) => {
      const { from = 0, owner } = validate(listQuery, request.query);
      const wanted = owner === undefined ? undefined : decodeHex(owner, OWNER_BYTES);
      if (owner !== undefined && !wanted) throw new QedError('bad-request', '"owner" is not 32 hex digits');
      const gateways = node.reader.table(RangeTable).list(from, RANGES_MAX, wanted).map(formatRow);
      return { gateways, free: isConfined(request.credential) ? freeForBound() : freeForUnbound() };
    },
  );
  app.get(
    '/gateways/:range',
    {
      config,
      schema: {
        tags: ['node'],
        operationId: 'getGateway',
        summary: 'Get the offset of a gateway',
        params: rangeParams,
        response: { 200: gatewayPosition },
      },
    },
    (request) => {
      const requested = rangeIn(request);
      const unknown = { range: requested, owner: null, next: 0 };
      const row = node.reader.table(RangeTable).get(requested);
      return { ...(row ? formatRow(row) : unknown), archivedSize: archivedSize?.() };
    },
  );
  claimRoute(app, node, freeForBound);
  receiptRoute(app, node);
}

function claimRoute(app: App, { reader, writer }: Node, freeForBound: () => number | null): void {
  const withinQuota = createClaimQuota(reader);

  async function requireFirstFree(range: number): Promise<void> {
    // The gateway may have asked a node that is ahead of this one.
    await reader.linearize(AbortSignal.timeout(LINEARIZE_MS));
    if (range === freeForBound()) return;
    throw new QedError(
      'range-taken',
      `cannot claim range ${range}: an application's key, or one that is bound to a tenant, cannot choose its range`,
      {
        hint: 'Start the gateway with --range auto, or claim the free range that GET /gateways returns.',
      },
    );
  }

  app.post(
    '/gateways/:range/claim',
    {
      config: { scope: 'append' },
      schema: {
        tags: ['add'],
        operationId: 'claimGatewayRange',
        summary: 'Claim a gateway range',
        description:
          'The first claim wins. A repeated claim by the owner has no effect. A bound key, or one with the scope `application`, can claim only the free range that `GET /gateways` returns.',
        params: rangeParams,
        body: claimBody,
        response: { 200: gatewayRow },
      },
    },
    async (request) => {
      const { secret, offset, follows = null } = jsonBody(claimBody, request);
      const owner = ownerOf(nativeHash, secretOf(secret));
      const claim = { range: rangeIn(request), owner, offset, follows, salt: randomSeed() };
      const { credential } = request;
      const append = () => writer.addSystemEvent(gatewayClaimEvent, claim, credential.name);
      const appendBound = () =>
        withinQuota(credential.name, app.turns.pauseFor(request), () =>
          requireFirstFree(claim.range).then(append),
        );
      try {
        // All tenants share the queue of the quota, so each has at most one claim in it.
        await (isConfined(credential) ? app.turns.exclusive(request, appendBound) : append());
      } catch (error) {
        if (!reader.table(RangeTable).get(claim.range)) throw error;
      }
      return formatRow(ownedRow(reader, claim.range, owner));
    },
  );
}

function receiptRoute(app: App, { reader }: Node): void {
  const holdForTenant = createTenantShare(TENANT_RECEIPT_EVENTS_MAX, 'receipts in flight');
  app.post(
    '/gateways/:range/receipt',
    {
      config: { scope: 'append' },
      schema: {
        tags: ['add'],
        operationId: 'recoverGatewayReceipt',
        summary: 'Recover a receipt of a gateway',
        description: 'Only for the owner of the range. One receipt covers consecutive events of one batch.',
        params: rangeParams,
        body: receiptBody,
        response: { 200: addedBulkResponse },
      },
    },
    async (request, reply) => {
      const { secret, offset, limit } = jsonBody(receiptBody, request);
      const row = ownedRow(reader, rangeIn(request), ownerOf(nativeHash, secretOf(secret)));
      const run = offset < row.offset && (await reader.table(RangeTable).runFrom(row.range, offset));
      if (!run) throw offsetMismatch(row, offset);
      const added = { ...run, count: Math.min(run.count, limit), snapshotVersion: reader.version! };
      holdForTenant(request.credential, added.count, reply.raw);
      const receipt = () => loadReceipt(reader, added, () => receiptFor(request, reader, added));
      return sendJson(reply, await app.turns.exclusive(request, () => app.turns.step(request, receipt)));
    },
  );
}

function formatRow({ range, owner, offset }: RangeRow): z.output<typeof gatewayRow> {
  return { range, owner: encodeHex(owner), next: offset };
}

/** Finds the first free range at or after `from`. None is released, so the scan resumes. */
function freeRangeFrom({ reader }: Node, from: number): () => number | null {
  let free = from;
  return () => {
    while (reader.table(RangeTable).get(free)) free++;
    return free <= RANGE_MAX ? free : null;
  };
}

function secretOf(text = ''): Uint8Array {
  const secret = decodeHex(text, SECRET_BYTES);
  if (secret) return secret;
  throw new QedError('bad-request', 'the secret of a gateway must be 32 lower-case hex digits');
}

function rangeIn(request: FastifyRequest): number {
  return rangeOf(validate(rangeParams, request.params).range);
}

function rangeOf(text: string): number {
  const value = decodeDecimal(text);
  if (value !== undefined && value <= RANGE_MAX) return value;
  throw new QedError('bad-request', `the range of a gateway is a number from 0 to ${RANGE_MAX}`);
}

/** Appends the events at the offset that the gateway headers name. Returns the response body. */
export async function appendAsGateway(
  request: FastifyRequest,
  events: Pick<AppendRequest, 'eventDigests' | 'events' | 'labels' | 'tenants'>,
  { reader, writer }: Node,
): Promise<string> {
  const headers = validate(gatewayHeaders, request.headers);
  if (request.headers['idempotency-key'] !== undefined)
    throw new QedError('bad-request', 'a gateway request must not have an idempotency key');
  const range = rangeOf(headers['qed-gateway'] ?? '');
  const secret = secretOf(headers['qed-gateway-secret']);
  const saltSecret = secretOf(headers['qed-gateway-salt'] ?? headers['qed-gateway-secret']);
  const offset = decodeDecimal(headers['qed-gateway-offset'] ?? '');
  if (offset === undefined) throw new QedError('bad-request', 'Qed-Gateway-Offset must be a decimal number');
  const owner = ownerOf(nativeHash, secret);
  const gateway = { range, owner, offset, saltKey: gatewaySaltKey(nativeHash, saltSecret, range) };
  const added = await writer.add({
    ...events,
    key: undefined,
    writer: request.credential.name,
    gateway,
    sender: request,
  });
  if (added.kind === 'conflict') throw offsetMismatch(ownedRow(reader, range, owner), offset);
  return loadReceipt(reader, added, () => receiptFor(request, reader, added));
}

/**
 * The secret of a range does not give a bound key the receipts of other tenants, nor an application
 * those of other writers.
 */
function receiptFor(
  { credential }: FastifyRequest,
  reader: Node['reader'],
  added: Parameters<typeof bulkReceiptJson>[1],
): string {
  const { name, tenant } = credential;
  if (isApplication(credential)) {
    const headers = reader.headers(added.versionFirst, added.versionFirst + added.count);
    if (!headers.every((header) => parseWriter(decodeHeader(header)!.writer)?.credential === name))
      throw new QedError('forbidden', 'the receipt covers events of another API key', {
        hint: 'Use that key, or one with the scope append.',
      });
  }
  if (tenant !== undefined) {
    const { id } = tenantFromSecret(nativeHash, reader.view.tenantSecret!, tenant);
    const headers = reader.headers(added.versionFirst, added.versionFirst + added.count);
    if (!headers.every((header) => equalBytes(tenantIdIn(header), id)))
      throw new QedError('forbidden', 'the receipt covers events of another tenant');
  }
  return bulkReceiptJson(reader, added);
}

function ownedRow(reader: Node['reader'], range: number, owner: Uint8Array): RangeRow {
  const row = reader.table(RangeTable).get(range);
  if (!row) {
    throw new QedError('offset-mismatch', `range ${range} is not claimed`, {
      hint: `Claim it with POST /gateways/${range}/claim.`,
    });
  }
  if (equalBytes(row.owner, owner)) return row;
  throw new QedError('range-taken', `range ${range} belongs to another gateway`, {
    hint: 'GET /gateways returns the first free range.',
  });
}

function offsetMismatch({ range, offset: next }: RangeRow, offset: number): QedError {
  return new QedError(
    'offset-mismatch',
    `gateway ${range} is at offset ${next}, so offset ${offset} was rejected`,
    {
      hint: `Resume from the offset returned by GET /gateways/${range}.`,
    },
  );
}
