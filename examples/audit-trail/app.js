// A document service that records what its users do, and shows each customer their audit trail.
import { readFile } from 'node:fs/promises';
import Fastify from 'fastify';
import { QedError, quoteValue } from 'qed-client';
import { customerOf, find } from './customers.js';
import { planRoutes, readerRoutes, streamRoutes } from './settings.js';

const { PORT = '3000' } = process.env;

const rowsOf = (table) => [...table].map(([id, name]) => ({ id, name }));

const app = Fastify();

app.setErrorHandler((error, _request, reply) => {
  if (!(error instanceof QedError) || error.kind !== 'unavailable') return reply.send(error);
  return reply.code(503).send({ message: 'The audit log is unavailable. Try again later.' });
});

for (const [path, file, type] of [
  ['/', './index.html', 'text/html'],
  ['/page.js', './page.js', 'text/javascript'],
  ['/settings', './settings.html', 'text/html'],
  ['/settings-page.js', './settings-page.js', 'text/javascript'],
  ['/call.js', './call.js', 'text/javascript'],
  ['/style.css', './style.css', 'text/css'],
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
  const { id } = request.params;
  const { user } = request.query;
  const message = `${find(users, user)} shared ${find(documents, id)}.`;
  // If the event cannot be recorded, this throws and the request fails.
  await log.record({ action: 'document.shared', actor: { id: user }, targets: [{ type: 'document', id }] });
  return { message };
});

const NEXT_STATUS = { draft: 'in review', 'in review': 'final', final: 'draft' };

app.post('/api/:customer/documents/:id/status', async (request) => {
  const { log, users, documents, statuses } = customerOf(request);
  const { id } = request.params;
  const { user } = request.query;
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
  for await (const { text, eventTime, payloadStatus } of log.search(query, { limit: 20 })) {
    // An erased or expired event has no text.
    const { actor, action } = JSON.parse(text ?? '{}');
    const who = actor ? (users.get(actor.id) ?? `Deleted user ${actor.id}`) : `(${payloadStatus})`;
    events.push({ time: eventTime, who, action });
  }
  return { name, events };
});

// Nothing is erased from the log: the user's actions remain, under an identifier without a name.
app.delete('/api/:customer/users/:id', async (request) => {
  const { log, users, emails, admin } = customerOf(request);
  const { id } = request.params;
  find(users, id);
  await log.record({ action: 'user.deleted', actor: { id: admin }, targets: [{ type: 'user', id }] });
  users.delete(id);
  emails.delete(id);
  return { message: 'The user is deleted. Their actions remain.' };
});

/** The links that a user gets within this time are recorded as one visit. */
const VISIT_MS = 600_000;
const lastVisits = new Map();

// The viewer's five routes. Restrict them to the customer's administrators.
app.post('/api/:customer/audit/link', async (request) => {
  const { log, admin } = customerOf(request);
  // The link is created first, so that a failed attempt logs no visit. It is returned last, so that
  // nobody gets a link without an event.
  const { link } = await log.createViewerToken();
  if (Date.now() - (lastVisits.get(admin) ?? 0) > VISIT_MS) {
    await log.record({ action: 'trail.viewed', actor: { id: admin } });
    lastVisits.set(admin, Date.now());
  }
  return { link };
});

const exportReport = {
  type: 'object',
  required: ['format', 'count'],
  properties: { format: { enum: ['csv', 'verifiable', 'proof'] }, count: { type: 'integer', minimum: 0 } },
};

app.post('/api/:customer/audit/exports', { schema: { body: exportReport } }, async (request) => {
  const { log, admin } = customerOf(request);
  const { format, count } = request.body;
  await log.record({ action: 'trail.exported', actor: { id: admin }, metadata: { format, count } });
  return { message: 'The export is recorded.' };
});

app.post('/api/:customer/audit/names', (request) => {
  const { users, documents } = customerOf(request);
  return Object.fromEntries(request.body.ids.map((id) => [id, users.get(id) ?? documents.get(id)]));
});

app.post('/api/:customer/audit/people', (request) => {
  const text = request.body.text.toLowerCase();
  return rowsOf(customerOf(request).users).filter(({ name }) => name.toLowerCase().includes(text));
});

// An erased event can still show that one of these acted. A deleted user is no longer listed.
app.post('/api/:customer/audit/actors', (request) => [...customerOf(request).users.keys()]);

streamRoutes(app);
planRoutes(app);
readerRoutes(app);

console.log(`listening at ${await app.listen({ host: '127.0.0.1', port: Number(PORT) })}`);
