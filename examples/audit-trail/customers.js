// Stands in for the application's database. Names exist only here: the log has the identifiers.
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { createClient } from 'qed-client';

export const { QED_ENDPOINT = 'http://127.0.0.1:8800' } = process.env;
const { QED_TRUST, QED_API_KEY } = process.env;
// As for the qed command, QED_TRUST is the path of a trust file, or else the public key itself.
const trust = QED_TRUST && existsSync(QED_TRUST) ? readFileSync(QED_TRUST, 'utf8') : QED_TRUST;

const table = (rows) => new Map(Object.entries(rows));

export const customers = table({
  acme: {
    name: 'Acme',
    accent: '#5b3df5',
    admin: 'usr_80',
    users: table({ usr_80: 'Dana Weiss', usr_81: 'Alice Ng', usr_82: 'Bob Okafor' }),
    emails: table({ usr_80: 'dana@acme.example', usr_81: 'alice@acme.example', usr_82: 'bob@acme.example' }),
    documents: table({ doc_3: 'Q3 forecast', doc_4: 'Hiring plan' }),
    statuses: table({ doc_3: 'draft', doc_4: 'draft' }),
  },
  globex: {
    name: 'Globex',
    accent: '#0b6bcb',
    admin: 'usr_90',
    users: table({ usr_90: 'Emil Novak', usr_91: 'Carol Diaz' }),
    emails: table({ usr_90: 'emil@globex.example', usr_91: 'carol@globex.example' }),
    documents: table({ doc_7: 'Supplier list' }),
    statuses: table({ doc_7: 'draft' }),
  },
});

export const connect = (options) =>
  createClient({ endpoints: [QED_ENDPOINT], trust, apiKey: QED_API_KEY, timeoutMs: 4_000, ...options });

// Each customer is a tenant of the log. Its name is random, so that it does not identify a customer
// who has left. A real application draws the name at sign-up, and stores it.
for (const [id, customer] of customers) {
  const tenant = `t_${randomBytes(16).toString('hex')}`;
  // An API key that is bound to a tenant brings that tenant's name with it.
  const boundKey = process.env[`QED_API_KEY_${id.toUpperCase()}`];
  customer.log = connect(boundKey ? { apiKey: boundKey } : { tenant });
  customer.tenant = customer.log.tenant;
  // The customer's AWS role requires this ID, so that no other customer can name that role.
  customer.externalId = randomUUID();
  if (!customer.tenant) throw new Error(`The API key of ${customer.name} is not bound to a tenant.`);
}

export const httpError = (statusCode, message) => Object.assign(new Error(message), { statusCode });

export function find(rows, id) {
  if (!rows.has(id)) throw httpError(404, `${id} does not exist.`);
  return rows.get(id);
}

// A real application takes the customer and the user from the session, never from the request.
export const customerOf = (request) => find(customers, request.params.customer);
