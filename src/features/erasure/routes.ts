// The route that erases payloads. Their digests and proofs remain.
import { z } from 'zod';
import { QedError } from '../../base/errors.ts';
import { tenantFor } from '../../http/tenant-access.ts';
import { sendJson, type App } from '../../http/create-server.ts';
import { DEFAULT_JSON_LIMITS, jsonBody } from '../../http/request-body.ts';
import { systemEventResponse, tenant, TEXT_EXPECTED, version } from '../../http/schemas.ts';
import { type Node, type ArchiveProgress } from '../../node/node.ts';
import { withSnapshot } from '../../node/read/snapshot-signer.ts';
import { ORIGIN_HEADER } from '../../protocol/origin-header.ts';
import { nonceQuery, saltFor } from '../change-nonce.ts';
import { eraseEvents } from './service.ts';
import { pollUntil } from '../../base/sleep.ts';

const JSON_LIMITS = { ...DEFAULT_JSON_LIMITS, valuesMax: 4_000 };
const WAIT_SECONDS = 30;

const erasureBody = z
  .strictObject({
    ranges: z
      .array(z.tuple([version, version]))
      .describe('first and last versions, ascending and disjoint; up to 1,000 ranges and 10,000 versions'),
    reason: z.string(TEXT_EXPECTED).describe('logged permanently; up to 1,024 bytes'),
    tenant,
    wait: z
      .number()
      .min(0)
      .max(600)
      .optional()
      .describe(`seconds to wait for the archive; default: ${WAIT_SECONDS}`),
  })
  .meta({ id: 'Erasure', examples: [{ ranges: [[0, 0]], reason: 'request of the data subject' }] });

export const erasedResponse = systemEventResponse
  .extend({
    archived: z.boolean().nullable().describe('null if the log has no archive'),
    ignored: z.array(version).describe('named versions that are not erased events of this tenant'),
  })
  .meta({ id: 'Erased' });

export function eraseRoute(app: App, node: Node, { archivePurged }: ArchiveProgress): void {
  let isClosing = false;
  app.addHook('preClose', (done) => {
    isClosing = true;
    done();
  });

  async function waitForArchive(version: number, seconds: number): Promise<boolean | null> {
    if (archivePurged?.() === undefined) return null;
    const isPurged = () => (archivePurged() ?? 0) > version;
    await pollUntil(() => isClosing || isPurged(), seconds * 1000);
    return isPurged();
  }

  app.post(
    '/erasures',
    {
      config: { scope: 'erase' },
      schema: {
        tags: ['add'],
        summary: 'Erase payloads from every node, and log the erasure and its reason',
        description:
          'Requires the header Qed-Origin: the percent-encoded origin that the versions were read from. ' +
          'Ignores system events and events of other tenants. Fails under a hold or before the minimum age. ' +
          '`archived` is false if the erasure is in effect on the nodes, but not yet in the archive.',
        querystring: nonceQuery,
        body: erasureBody,
        response: { 201: erasedResponse },
      },
    },
    async (request, reply) => {
      const { wait = WAIT_SECONDS, ...erasure } = jsonBody(erasureBody, request, JSON_LIMITS);
      erasure.tenant = tenantFor(request.credential, erasure.tenant);
      if (request.headers[ORIGIN_HEADER] === undefined)
        throw new QedError('bad-request', 'an erasure requires the Qed-Origin header', {
          hint: 'Name the origin that you read the versions from: a recovery can assign them to other events.',
        });
      // Erasures are permanent events, so a bound key could otherwise grow the log at any rate.
      if (request.credential.tenant !== undefined) node.writer.chargeErasure(request.credential.tenant);
      const { version, ignored } = await eraseEvents(
        node,
        { ...erasure, salt: saltFor(request) },
        request.credential.name,
      );
      const signed = node.reader.signed(version);
      const archived = await waitForArchive(version, wait);
      return sendJson(reply.code(201), withSnapshot({ version, archived, ignored }, signed));
    },
  );
}
