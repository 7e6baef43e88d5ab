// The people and objects of an imaginary SaaS product, with identifiers and names as long and as
// varied as real ones.
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';

export type Entity = Readonly<Record<'type' | 'id' | 'name', string>>;

/** Crockford's base 32, as in a ULID. */
const ALPHABET = '0123456789ABCDEFGHJKMNPQRSTVWXYZ';

/** Identifiers of one type share their first characters, as those that begin with a time do. */
function entity(type: string, name: string, seed = name): Entity {
  const random = Array.from(nativeDigest(seed).subarray(0, 22), (byte) => ALPHABET[byte % ALPHABET.length]);
  return { type, id: `${type}_01JB${random.join('')}`, name };
}

/** A customer's users, by the local part of their email address. Earlier ones are more active. */
export const USERS = {
  alice: entity('user', 'Alice Ng'),
  priya: entity('user', 'Priya Raman'),
  benjamin: entity('user', 'Benjamin Roth'),
  yuki: entity('user', '佐藤 由紀'),
  maria: entity('user', 'María García'),
  maximiliane: entity('user', 'Maximiliane Oberhuber-Roy'),
  dana: entity('user', 'Dana Weiss'),
  olga: entity('user', 'Ольга Новак'),
  mgarcia: entity('user', 'María García', 'her namesake'),
  fatima: entity('user', 'فاطمة عزيز'),
  kwame: entity('user', 'Kwame Osei'),
  noah: entity('user', 'Noah Berg'),
} as const;

export const DEPLOY_BOT = entity('service', 'Deploy bot');
export const SUPPORT = entity('staff', 'Sam (Support)');
export const ASSISTANT = entity('agent', 'AI assistant');

/** Everyone who acts. */
export const ACTORS = [...Object.values(USERS), DEPLOY_BOT, SUPPORT, ASSISTANT];

export const DOCUMENTS = [
  'Q3 forecast',
  'Roadmap',
  'Payroll',
  '取締役会議事録',
  'Vendor contract, Northwind Logistics (signed copy)',
  'Incident report',
].map((name) => entity('document', name));
export const TEAMS = ['Finance', 'Engineering', 'Customer Success Europe'].map((name) =>
  entity('team', name),
);
export const APPS = ['Web app', 'Public API', 'Admin portal'].map((name) => entity('app', name));
export const INVOICES = Array.from({ length: 25 }, (_, i) => entity('invoice', `Invoice ${2_040 + i}`));

/** The name of every person and object, by identifier. */
export const NAMES: Readonly<Record<string, string>> = Object.fromEntries(
  [...ACTORS, ...DOCUMENTS, ...TEAMS, ...APPS, ...INVOICES].map(({ id, name }) => [id, name]),
);
