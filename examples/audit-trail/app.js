// A document service that records what its users do, and shows each customer their audit trail.
import { readFile } from 'node:fs/promises';
import Fastify from 'fastify';
import { QedError, quoteValue } from 'qed-client';
import { customerOf, find, findActor } from './customers.js';
import { forgetRoute, formerMembers, removalRoutes } from './leavers.js';
import { actorsOf, findPeople, nameOf } from './names.js';
import { record } from './record.js';
import { planRoutes, readerRoutes, streamRoutes } from './settings.js';

const { PORT = '3000' } = process.env;

const rowsOf = (table) => [...table].map(([id, { name }]) => ({ id, name }));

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
  const customer = customerOf(request);
  const { name, accent, admin, users, keys, documents } = customer;
  return {
    name,
    accent,
    users: rowsOf(users).filter(({ id }) => id !== admin),
    keys: rowsOf(keys),
    documents: rowsOf(documents),
    formerMembers: formerMembers(customer),
  };
});

app.post('/api/:customer/documents/:id/share', async (request) => {
  const customer = customerOf(request);
  const { id } = request.params;
  const actor = findActor(customer, request.query.user);
  const { name } = find(customer.documents, id);
  await record(request, actor.id, { action: 'document.shared', targets: [{ type: 'document', id, name }] });
  return { message: `${actor.name} shared ${name}.` };
});

const NEXT_STATUS = { draft: 'in review', 'in review': 'final', final: 'draft' };

app.post('/api/:customer/documents/:id/status', async (request) => {
  const customer = customerOf(request);
  const { id } = request.params;
  const actor = findActor(customer, request.query.user);
  const document = find(customer.documents, id);
  const { name, status: from } = document;
  const to = NEXT_STATUS[from];
  await record(request, actor.id, {
    action: 'document.updated',
    targets: [{ type: 'document', id, name }],
    // The viewer shows this as "status: draft → in review".
    metadata: { changes: { status: { from, to } } },
  });
  document.status = to;
  return { message: `${actor.name} marked ${name} as ${to}.` };
});

app.get('/api/:customer/documents/:id/history', async (request) => {
  const { log, tenant, documents } = customerOf(request);
  const { id } = request.params;
  const { name } = find(documents, id);
  // In quotes, an identifier such as * selects only itself.
  const query = `targets.id=${quoteValue(id)}`;
  const events = [];
  // The loop throws if the log alters or omits an event.
  for await (const { text, eventTime, payloadStatus } of log.search(query, { limit: 20 })) {
    // An erased or expired event has no text.
    const { actor, action } = JSON.parse(text ?? '{}');
    const who = actor ? (nameOf(tenant, actor.id) ?? `Deleted user ${actor.id}`) : `(${payloadStatus})`;
    events.push({ time: eventTime, who, action });
  }
  return { name, events };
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
    await record(request, admin, { action: 'trail.viewed' });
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
  const { admin } = customerOf(request);
  const { format, count } = request.body;
  await record(request, admin, { action: 'trail.exported', metadata: { format, count } });
  return { message: 'The export is recorded.' };
});

app.post('/api/:customer/audit/names', (request) => {
  const { tenant } = customerOf(request);
  return Object.fromEntries(request.body.ids.map((id) => [id, nameOf(tenant, id)]));
});

app.post('/api/:customer/audit/people', (request) =>
  findPeople(customerOf(request).tenant, request.body.text),
);

// An erased event can still show that one of these acted. A forgotten person is no longer listed.
app.post('/api/:customer/audit/actors', (request) =>
  actorsOf(customerOf(request).tenant).map(({ id }) => id),
);

removalRoutes(app);
forgetRoute(app);
streamRoutes(app);
planRoutes(app);
readerRoutes(app);

console.log(`listening at ${await app.listen({ host: '127.0.0.1', port: Number(PORT) })}`);
