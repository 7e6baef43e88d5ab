// A document service that records what its users do, and shows each customer their audit trail.
import { readFile } from 'node:fs/promises';
import Fastify from 'fastify';
import { createClient, QedError, quoteValue } from 'qed-client';
import { customers } from './customers.js';

const { PORT = '3000', QED_ENDPOINT = 'http://127.0.0.1:8800', QED_TRUST, QED_API_KEY } = process.env;

// Each customer is a tenant of the log. They share an API key, unless one has its own.
for (const [tenant, customer] of customers) {
  const apiKey = process.env[`QED_API_KEY_${tenant.toUpperCase()}`] ?? QED_API_KEY;
  customer.log = createClient({
    endpoints: [QED_ENDPOINT],
    trust: QED_TRUST,
    apiKey,
    tenant,
    deadlineMs: 4_000,
  });
}

function find(table, id) {
  if (!table.has(id)) throw Object.assign(new Error(`${id} does not exist.`), { statusCode: 404 });
  return table.get(id);
}

// A real application takes the customer and the user from the session, never from the request.
const customerOf = (request) => find(customers, request.params.customer);
const rowsOf = (table) => [...table].map(([id, name]) => ({ id, name }));

const app = Fastify();

app.setErrorHandler((error, _request, reply) => {
  if (!(error instanceof QedError) || error.kind !== 'unavailable') return reply.send(error);
  return reply.code(503).send({ message: 'The audit log is unavailable. Try again later.' });
});

for (const [path, file, type] of [
  ['/', './index.html', 'text/html'],
  ['/page.js', './page.js', 'text/javascript'],
  ['/qed-viewer.js', 'qed-client/viewer', 'text/javascript'],
]) {
  const content = await readFile(new URL(import.meta.resolve(file)));
  app.get(path, (_request, reply) => reply.type(type).send(content));
}

app.get('/api/:customer/overview', (request) => {
  const { name, accent, admin, users, documents } = customerOf(request);
  return { name, accent, admin, users: rowsOf(users), documents: rowsOf(documents) };
});

app.post('/api/:customer/documents/:id/share', async (request) => {
  const { log, users, documents } = customerOf(request);
  const [{ id }, { user }] = [request.params, request.query];
  const message = `${find(users, user)} shared ${find(documents, id)}.`;
  // If the event cannot be recorded, this throws and the request fails.
  await log.record({ action: 'document.shared', actor: { id: user }, targets: [{ type: 'document', id }] });
  return { message };
});

const NEXT_STATUS = { draft: 'in review', 'in review': 'final', final: 'draft' };

app.post('/api/:customer/documents/:id/status', async (request) => {
  const { log, users, documents, statuses } = customerOf(request);
  const [{ id }, { user }] = [request.params, request.query];
  const from = find(statuses, id);
  const to = NEXT_STATUS[from];
  const message = `${find(users, user)} marked ${find(documents, id)} as ${to}.`;
  await log.record({
    action: 'document.updated',
    actor: { id: user },
    targets: [{ type: 'document', id }],
    // The viewer shows this as "status: draft → in review".
    metadata: { changes: { status: { from, to } } },
  });
  statuses.set(id, to);
  return { message };
});

app.get('/api/:customer/documents/:id/history', async (request) => {
  const { log, users, documents } = customerOf(request);
  const { id } = request.params;
  const name = find(documents, id);
  // In quotes, an identifier such as * selects only itself.
  const query = `targets.id=${quoteValue(id)}`;
  const events = [];
  // The loop throws if the log alters or omits an event.
  for await (const { text, eventTime, payload } of log.search(query, { limit: 20 })) {
    // An erased or expired event has no text.
    const { actor, action } = JSON.parse(text ?? '{}');
    const who = actor ? (users.get(actor.id) ?? `Deleted user ${actor.id}`) : `(${payload})`;
    events.push({ time: eventTime, who, action });
  }
  return { name, events };
});

// Nothing is erased from the log: the user's actions remain, under an identifier without a name.
app.delete('/api/:customer/users/:id', async (request) => {
  const { log, users, admin } = customerOf(request);
  const { id } = request.params;
  find(users, id);
  await log.record({ action: 'user.deleted', actor: { id: admin }, targets: [{ type: 'user', id }] });
  users.delete(id);
  return { message: 'The user is deleted. Their actions remain.' };
});

// The viewer's three routes. Restrict them to the customer's administrators.
app.post('/api/:customer/audit/link', async (request) => {
  const { link } = await customerOf(request).log.createViewerToken();
  return { link };
});

app.post('/api/:customer/audit/names', (request) => {
  const { users, documents } = customerOf(request);
  return Object.fromEntries(request.body.ids.map((id) => [id, users.get(id) ?? documents.get(id)]));
});

app.post('/api/:customer/audit/people', (request) => {
  const text = request.body.text.toLowerCase();
  return rowsOf(customerOf(request).users).filter(({ name }) => name.toLowerCase().includes(text));
});

console.log(`listening at ${await app.listen({ host: '127.0.0.1', port: Number(PORT) })}`);
