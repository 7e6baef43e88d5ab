// Stands in for the application's database. Names exist only here and in names.js: the log has the
// identifiers.
import { randomBytes, randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { createClient } from 'qed-client';
import { keepName } from './names.js';

export const { QED_ENDPOINT = 'http://127.0.0.1:8800' } = process.env;
const { QED_TRUST, QED_API_KEY } = process.env;
// As for the qed command, QED_TRUST is the path of a trust file, or else the public key itself.
const trust = QED_TRUST && existsSync(QED_TRUST) ? readFileSync(QED_TRUST, 'utf8') : QED_TRUST;

const table = (rows) => new Map(Object.entries(rows));

// All requests come from this machine, so each user and API key has a made-up IP address.
export const customers = table({
  acme: {
    name: 'Acme',
    accent: '#5b3df5',
    admin: 'usr_80',
    users: table({
      usr_80: { name: 'Dana Weiss', email: 'dana@acme.example', ip: '203.0.113.80' },
      usr_81: { name: 'Alice Ng', email: 'alice@acme.example', ip: '203.0.113.81' },
      usr_82: { name: 'Bob Okafor', email: 'bob@acme.example', ip: '203.0.113.82' },
    }),
    keys: table({ key_5: { name: 'Nightly sync', ip: '198.51.100.5' } }),
    documents: table({
      doc_3: { name: 'Q3 forecast', status: 'draft' },
      doc_4: { name: 'Hiring plan', status: 'draft' },
    }),
  },
  globex: {
    name: 'Globex',
    accent: '#0b6bcb',
    admin: 'usr_90',
    users: table({
      usr_90: { name: 'Emil Novak', email: 'emil@globex.example', ip: '192.0.2.90' },
      usr_91: { name: 'Carol Diaz', email: 'carol@globex.example', ip: '192.0.2.91' },
    }),
    keys: table({ key_6: { name: 'Billing export', ip: '198.51.100.6' } }),
    documents: table({ doc_7: { name: 'Supplier list', status: 'draft' } }),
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
  // The identifier of each user's current sign-in. A real application keeps it in the session.
  customer.signIns = new Map();
  // An existing application fills the table of names once. From then on, each event does.
  const { users, keys, documents } = customer;
  for (const [rowId, { name, email }] of [...users, ...keys])
    keepName(customer.tenant, { id: rowId, name, email }, { acts: true });
  for (const [rowId, { name }] of documents) keepName(customer.tenant, { type: 'document', id: rowId, name });
}

export const httpError = (statusCode, message) => Object.assign(new Error(message), { statusCode });

export function find(rows, id) {
  if (!rows.has(id)) throw httpError(404, `${id} does not exist.`);
  return rows.get(id);
}

/** A user or an API key, with the address from which it acts. */
export const findActor = ({ users, keys }, id) =>
  keys.has(id) ? { type: 'api_key', id, ...keys.get(id) } : { id, ...find(users, id) };

// A real application takes the customer and the user from the session, never from the request.
export const customerOf = (request) => find(customers, request.params.customer);
