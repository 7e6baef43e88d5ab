// Logs the actor, action, target and outcome for each route that has `config.audit`:
//
//   { config: { audit: { action: 'pay', target: ({ params }) => `account:${params.id}` } } }
//
// The event is logged before the response is sent. If logging fails, the client gets a 503.
import { salted } from 'qed-client';

export function audit(app, { log, actorLabel }) {
  app.addHook('onSend', async (request, reply, payload) => {
    const { audit } = request.routeOptions.config;
    if (!audit) return payload;
    const { user } = request;
    const facts = {
      action: audit.action,
      target: audit.target(request),
      outcome: outcomeOf(reply.statusCode),
    };
    const labels = Object.entries(facts).map(([name, value]) => `${name}:${value}`);
    // The digest survives erasure. The salt makes it impossible to guess the payload from it.
    const event = salted({ actor: user?.name ?? 'anonymous', ...facts });
    try {
      if (user) labels.push(actorLabel(user));
      await log.add(event, { labels, tenant: user?.organisation });
      return payload;
    } catch (error) {
      request.log.error(error, 'not logged');
      reply.code(503);
      return JSON.stringify({ message: 'This cannot be recorded now. Please try again later.' });
    }
  });
}

function outcomeOf(status) {
  if (status < 400) return 'done';
  return status === 401 || status === 403 ? 'denied' : 'failed';
}
