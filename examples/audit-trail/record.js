// Records what a user or an API key does. Names go to the table of names, and a user's IP address
// goes only into the sign-in, so that forgetting the user erases none of the customer's changes.
import { randomUUID } from 'node:crypto';
import { customerOf, findActor } from './customers.js';
import { keepNames } from './names.js';

/** If the event cannot be recorded, this throws and the request fails. */
export async function record(request, actorId, event) {
  const customer = customerOf(request);
  const { ip, ...actor } = findActor(customer, actorId);
  // An API key does not sign in, and its address is a server's.
  const context =
    actor.type === 'api_key'
      ? { ip }
      : { signInId: await signIn(customer, actor, { ip, userAgent: request.headers['user-agent'] }) };
  return audit(customer, { ...event, actor, context });
}

const audit = ({ log, tenant }, event) => log.record(keepNames(tenant, event));

/** The example has no sign-in page, so a user's first action signs them in. */
function signIn(customer, actor, origin) {
  return customer.signIns.getOrInsertComputed(actor.id, async () => {
    // Everyone who reads the trail sees this identifier, so never use the session's ID or token.
    const signInId = randomUUID();
    const event = { action: 'user.signed_in', actor, context: { signInId, ...origin } };
    await audit(customer, event).catch((error) => {
      customer.signIns.delete(actor.id);
      throw error;
    });
    return signInId;
  });
}
