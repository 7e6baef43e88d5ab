// A demo bank for two organisations. Each is a tenant, and each user sees a verifiable audit trail.
import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import Fastify from 'fastify';
import { createClient, pseudonym } from 'qed-client';
import { audit } from './audit.js';
import { trail } from './trail.js';

const {
  PORT = '3000',
  QED_URL = 'http://127.0.0.1:8800',
  QED_VKEY,
  QED_API_KEY,
  PSEUDONYM_SECRET,
} = process.env;
if (!QED_API_KEY || !PSEUDONYM_SECRET) throw new Error('Set QED_API_KEY and PSEUDONYM_SECRET.');
const qed = {
  url: QED_URL,
  vkey: QED_VKEY,
  log: createClient({ endpoints: [QED_URL], trust: QED_VKEY, apiKey: QED_API_KEY, deadlineMs: 5000 }),
  // Label digests survive erasure, so a plain name could still be confirmed by guessing.
  actorLabel: ({ organisation, name }) => `actor:${pseudonym(PSEUDONYM_SECRET, `${organisation}/${name}`)}`,
};

const users = [
  { name: 'alice', organisation: 'acme', account: 42, isAdmin: true },
  { name: 'bob', organisation: 'acme', account: 7 },
  { name: 'carol', organisation: 'globex', account: 9, isAdmin: true },
];
const accounts = {
  42: { owner: 'alice', balance: 1200 },
  7: { owner: 'bob', balance: 300 },
  9: { owner: 'carol', balance: 800 },
};
const sessions = new Map();

const app = Fastify({ logger: { level: 'warn' } });
app.decorateRequest('user', null);
app.addHook('onRequest', async (request) => {
  const [, session] = /\bsession=([\w-]+)/.exec(request.headers.cookie ?? '') ?? [];
  request.user = sessions.get(session) ?? null;
});
audit(app, qed);
trail(app, qed);

const account = ({ params }) => `account:${params.id}`;
const amount = { type: 'number', exclusiveMinimum: 0 };

function ownAccount({ params, user }) {
  const found = accounts[params.id];
  if (user && found?.owner === user.name) return found;
  throw Object.assign(new Error('This is not your account.'), { statusCode: 403 });
}

const view = { config: { audit: { action: 'view', target: account } } };
app.get('/accounts/:id', view, async (request) => ownAccount(request));

const pay = {
  config: { audit: { action: 'pay', target: account } },
  schema: { body: { type: 'object', required: ['amount'], properties: { amount } } },
};
app.post('/accounts/:id/payments', pay, async (request) => {
  const from = ownAccount(request);
  from.balance -= request.body.amount;
  return from;
});

// Replace this with real authentication. It needs no password.
const signIn = { config: { audit: { action: 'sign in', target: () => 'bank' } } };
app.post('/sign-in', signIn, async (request, reply) => {
  request.user = users.find(({ name }) => name === request.body.user);
  if (!request.user) return reply.code(401).send({ message: 'Unknown user.' });
  const session = randomUUID();
  sessions.set(session, request.user);
  reply.header('set-cookie', `session=${session}; HttpOnly; SameSite=Strict; Path=/`);
  return request.user;
});

const files = {
  '/': ['text/html', new URL('page/index.html', import.meta.url)],
  '/page.js': ['text/javascript', new URL('page/page.js', import.meta.url)],
  '/activity': ['text/html', new URL('page/activity.html', import.meta.url)],
  '/activity.js': ['text/javascript', new URL('page/activity.js', import.meta.url)],
  '/page.css': ['text/css', new URL('page/page.css', import.meta.url)],
  '/qed-client.js': ['text/javascript', new URL(import.meta.resolve('qed-client/browser'))],
};
for (const [path, [type, file]] of Object.entries(files)) {
  app.get(path, async (_request, reply) => reply.type(`${type}; charset=utf-8`).send(await readFile(file)));
}

console.log(`the bank is open at ${await app.listen({ port: Number(PORT) })}`);
