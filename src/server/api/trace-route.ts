// Live traces for `qed cluster watch`. They contain no events but reveal leadership and
// load, so they require the admin scope, like /members.
import { z } from 'zod';
import { QedError } from '../../core/base/errors.ts';
import { NDJSON, type App } from '../http-toolkit/create-server.ts';
import { validate } from '../http-toolkit/validation.ts';
import { type Node } from '../runtime/node.ts';
import { decimal } from '../http-toolkit/schemas.ts';

const traceQuery = z.object({
  since: decimal(Number.MAX_SAFE_INTEGER).describe(
    'the value of `next` in the header line of the previous response',
  ),
});

export function traceRoute(app: App, { cluster: { trace } }: Node): void {
  app.get(
    '/trace',
    {
      config: { scope: 'admin', consistency: 'stale' },
      schema: {
        tags: ['node'],
        operationId: 'getTrace',
        summary: 'Get the node states and peer messages recorded with --trace',
        querystring: traceQuery,
        response: { 200: { content: { [NDJSON]: { schema: z.string() } } } },
      },
    },
    (request, reply) => {
      const { since = 0 } = validate(traceQuery, request.query);
      if (!trace)
        throw new QedError('not-found', 'tracing is disabled on this node', {
          hint: 'Start it with --trace FILE.',
        });
      return reply.header('content-type', NDJSON).send(trace(since));
    },
  );
}
