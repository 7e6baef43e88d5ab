// Removes members, API keys and documents, whose names stay in the trail, and forgets a person.
// Restrict these routes to the customer's administrators.
import { quoteValue } from 'qed-client';
import { connect, customerOf, find, httpError } from './customers.js';
import { actorsOf, forgetName } from './names.js';
import { record } from './record.js';

// The application's own API key cannot erase. In production, keep the one that can away from the
// web application, with whoever handles privacy requests.
const { ERASE_API_KEY } = process.env;

export const formerMembers = ({ tenant, users }) =>
  actorsOf(tenant).filter(({ id }) => id.startsWith('usr_') && !users.has(id));

export function removalRoutes(app) {
  for (const [table, type, action, verb] of [
    ['users', 'user', 'user.removed', 'removed'],
    ['keys', 'api_key', 'api_key.revoked', 'revoked'],
    ['documents', 'document', 'document.deleted', 'deleted'],
  ]) {
    app.delete(`/api/:customer/${table}/:id`, async (request) => {
      const customer = customerOf(request);
      const { id } = request.params;
      const { name, email } = find(customer[table], id);
      if (id === customer.admin) throw httpError(409, 'The administrator cannot be removed.');
      await record(request, customer.admin, { action, targets: [{ type, id, name, email }] });
      customer[table].delete(id);
      customer.signIns.delete(id);
      return { message: `${name} is ${verb}. The trail still finds that name.` };
    });
  }
}

export function forgetRoute(app) {
  const eraser = ERASE_API_KEY && connect({ apiKey: ERASE_API_KEY });

  // If a step fails, the person is still listed, and the request can be repeated.
  app.delete('/api/:customer/former-members/:id', async (request) => {
    if (!eraser) throw httpError(501, 'Forgetting a person needs ERASE_API_KEY. See the README.');
    const customer = customerOf(request);
    const { tenant, admin } = customer;
    const { id } = request.params;
    if (!formerMembers(customer).some((one) => one.id === id))
      throw httpError(404, `${id} is not a former member.`);
    // The log cannot protect the table of names, so the application has to respect a hold itself.
    const { heldBy } = await eraser.getRetention({ tenant });
    if (heldBy !== null) throw httpError(409, 'Nobody can be forgotten during a legal hold.');
    const signIns = await eraser.previewErasure(`context.ip:* actor.id=${quoteValue(id)}`, { tenant });
    if (signIns.blocked.size > 0) throw httpError(409, 'The sign-ins are too recent to be erased.');
    await signIns.run({ reason: 'privacy request' });
    await record(request, admin, { action: 'user.deleted', targets: [{ type: 'user', id }] });
    forgetName(tenant, id);
    return { message: 'The name and the sign-ins are gone. The changes remain.' };
  });
}
