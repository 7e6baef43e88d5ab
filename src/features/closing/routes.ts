// Routes for closing a log and looking up its successor.
import { z } from 'zod';
import { QedError } from '../../base/errors.ts';
import { canSucceed } from '../../crypto/succession.ts';
import { parseVkey } from '../../crypto/vkey.ts';
import { sendJson, type App } from '../../http/create-server.ts';
import { linearizableHook, linearizableQuery } from '../../http/linearizable-reads.ts';
import { type Node } from '../../node/node.ts';
import { errorResponses, listResponse, TEXT_EXPECTED } from '../../http/schemas.ts';
import { jsonBody } from '../../http/request-body.ts';
import { closeLog, closingProof, endOf } from './service.ts';

const closingBody = z
  .strictObject({
    origin: z
      .string(TEXT_EXPECTED)
      .describe('the origin of the log, as a guard against closing the wrong one'),
    successor: z.string().nullable().describe('the vkey of the successor log, or null'),
  })
  .meta({ id: 'Closing', examples: [{ origin: 'example.org/audit-2026', successor: null }] });

export function closingRoutes(app: App, node: Node): void {
  const { identity } = node;

  app.post(
    '/close',
    {
      config: { scope: 'admin' },
      schema: {
        tags: ['end'],
        summary: 'Close the log permanently by appending a closing entry',
        description:
          'All acknowledged events are in the log. Repeating the request returns the same response.',
        body: closingBody,
        response: { 200: listResponse, ...errorResponses },
      },
    },
    async (request, reply) => {
      const { origin, successor: vkey } = jsonBody(closingBody, request);
      if (origin !== identity.origin)
        throw new QedError('node-mismatch', `cannot close ${origin}: this node serves ${identity.origin}`, {
          hint: 'Check the origin and the node address.',
        });
      const successor = vkey === null ? null : parseVkey(vkey);
      if (successor && !canSucceed(successor, identity.signer.verifier))
        throw new QedError('bad-request', 'the successor must have a different origin and key');
      await closeLog(node, successor, request.credential.name);
      return sendJson(reply, JSON.stringify(closingProof(node)));
    },
  );

  app.get(
    '/successor',
    {
      config: { scope: 'verify' },
      onRequest: linearizableHook(node.reader),
      schema: {
        querystring: linearizableQuery,
        tags: ['end'],
        summary: 'Get the successor of a closed log, with a proof of its closing event',
        description: 'A log that lost its newest events has a signed successor note instead.',
        response: { 200: z.union([listResponse, z.strictObject({ note: z.string() })]), ...errorResponses },
      },
    },
    (_request, reply) => {
      const end = endOf(node);
      if (end) return sendJson(reply, JSON.stringify(end));
      throw new QedError('not-found', `${identity.origin} is open and has no successor`);
    },
  );
}
