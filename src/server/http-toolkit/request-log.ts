// --log-requests: one line in the process log for each request.
//
// A line has no text that the client chose. URLs, headers and bodies can hold secrets, payloads and
// queries, so it names the route's pattern, and the node generates the request id.
import { randomUUID } from 'node:crypto';
import { type FastifyInstance, type FastifyRequest } from 'fastify';

/** Call before adding any hook that can answer a request. */
export function logRequests(app: FastifyInstance): void {
  // The flag asks for these lines, whatever the level of the other messages.
  const logger = app.log.child({}, { level: 'info' });
  app.addHook('onRequest', (request, reply, done) => {
    const requestId = randomUUID();
    const startedAt = performance.now();
    // A closed socket has no address.
    const address = request.ip;
    reply.header('x-request-id', requestId);
    // Unlike onResponse, this also runs if the client has disconnected.
    reply.raw.once('close', () => {
      const line = {
        requestId,
        credential: credentialName(request) || null,
        address,
        method: request.method,
        route: request.routeOptions.url ?? null,
        status: reply.raw.headersSent ? reply.statusCode : null,
        durationMs: Math.round(performance.now() - startedAt),
      };
      logger.info(line, 'request');
    });
    done();
  });
}

/** Who sent a request, or empty if unknown. It can be rejected before it has a credential. */
export function credentialName({ credential }: Partial<Pick<FastifyRequest, 'credential'>>): string {
  return credential?.rejectedName ?? credential?.name ?? '';
}
