// Masks the secrets of a standard audit event (spec.md, "Masked values"). The SQL function and the
// Go and Python SDKs repeat this rule, and all are tested with the same vectors.
import { isPlainObject, type Fields } from '../base/json.ts';
import { canonicalJson } from '../crypto/canonical.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { toJsonValue } from './json-value.ts';

export const SECRET_NAMES = [
  'password',
  'passwordHash',
  'passwordDigest',
  'currentPassword',
  'newPassword',
  'oldPassword',
  'secret',
  'clientSecret',
  'apiKey',
  'accessToken',
  'refreshToken',
  'privateKey',
  'authorization',
  'cookie',
];
/** The members of a change, which hold a secret if the change has a secret's name. */
export const SIDE_NAMES = ['from', 'to', 'old', 'new'];
export const REDACTED = '[redacted]';

/** Folds only ASCII letters, because Unicode's case mappings differ between languages. */
export const foldName = (name: string): string =>
  name.replace(/[_-]/g, '').replace(/[A-Z]/g, (letter) => letter.toLowerCase());

const SECRETS = new Set(SECRET_NAMES.map(foldName));

type Replace = (secret: string | number) => string | number;

/** No JSON value of the same type is shorter, so this replacement cannot enlarge an event. */
const shortest: Replace = (secret) => (typeof secret === 'string' ? '' : 0);

/** Returns the fields without secrets. Masking never takes their canonical JSON past `bytesMax`. */
export function maskSecrets(fields: Fields, bytesMax: number): Fields {
  let secrets = 0;
  const masked = maskFields(fields, false, () => {
    secrets++;
    return REDACTED;
  });
  if (secrets === 0) return fields;
  // As in the other implementations, a value that JSON cannot keep is an error even if it is
  // secret.
  encode(fields);
  return encode(masked).length <= bytesMax ? masked : maskFields(fields, false, shortest);
}

const encode = (fields: Fields): Uint8Array => encodeUtf8(canonicalJson(toJsonValue(fields)));

function mask(value: unknown, isSecret: boolean, replace: Replace): unknown {
  if (typeof value === 'string' || typeof value === 'number') return isSecret ? replace(value) : value;
  if (Array.isArray(value)) return value.map((item) => mask(item, isSecret, replace));
  if (!isPlainObject(value)) return value;
  return isSecret && isBuffer(value) ? replace('') : maskFields(value, isSecret, replace);
}

/** True for the JSON of Node's bytes, such as a binary column. Other languages encode a string. */
const isBuffer = ({ type, data }: Fields): boolean => type === 'Buffer' && Array.isArray(data);

function maskFields(fields: Fields, isSecret: boolean, replace: Replace): Fields {
  const holdsSecret = (name: string) => SECRETS.has(name) || (isSecret && SIDE_NAMES.includes(name));
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, mask(value, holdsSecret(foldName(name)), replace)]),
  );
}
