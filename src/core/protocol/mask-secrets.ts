// Masks the secrets of a standard audit event (spec.md, "Masked values"). The SQL function and the
// Go and Python SDKs repeat this rule, and all are tested with the same vectors.
import { isPlainObject, type Fields } from '../base/json.ts';
import { canonicalJson } from '../crypto/canonical.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { toJsonValue } from './json-value.ts';

/** The names below which every string and number is secret. */
export const PASSWORD_NAMES = [
  'password',
  'passwordHash',
  'passwordDigest',
  'passwordSalt',
  'passwordConfirmation',
  'passwordChallenge',
  'password1',
  'password2',
  'confirmPassword',
  'currentPassword',
  'encryptedPassword',
  'oldPassword',
  'rawPassword',
  'newPassword',
  'newPasswordConfirmation',
  'newPassword1',
  'newPassword2',
];
/** The names of other secrets. An object with such a name also has members that must stay. */
export const SECRET_NAMES = [
  // General
  'secret',
  'clientSecret',
  'apiKey',
  'apiToken',
  'accessToken',
  'refreshToken',
  'authToken',
  'privateKey',
  // Rails and Devise
  'authenticityToken',
  'secretKeyBase',
  'authenticationToken',
  'confirmationToken',
  'invitationToken',
  'resetPasswordToken',
  'unlockToken',
  'passwordResetToken',
  'otpSecret',
  // Laravel
  'rememberToken',
  'plainTextToken',
  'twoFactorSecret',
  'twoFactorRecoveryCodes',
  // Django
  'secretKey',
  'csrfToken',
  'csrfMiddlewareToken',
  // HTTP headers
  'authorization',
  'proxyAuthorization',
  'cookie',
  'setCookie',
  'xApiKey',
  'xAuthToken',
  'xCsrfToken',
  'xXsrfToken',
  // HTTP headers, as Rack, Django and PHP pass them on
  'httpAuthorization',
  'httpProxyAuthorization',
  'httpCookie',
  'httpXApiKey',
  'httpXAuthToken',
  'httpXCsrfToken',
  'httpXXsrfToken',
  'phpAuthPw',
];
/** The members that hold the secret itself, in an object with the name of a secret. */
export const VALUE_NAMES = ['from', 'to', 'old', 'new', 'before', 'after', 'value'];
export const REDACTED = '[redacted]';

/** Folds only ASCII letters, because Unicode's case mappings differ between languages. */
export const foldName = (name: string): string =>
  name.replace(/[_-]/g, '').replace(/[A-Z]/g, (letter) => letter.toLowerCase());

const PASSWORDS = new Set(PASSWORD_NAMES.map(foldName));
const SECRETS = new Set(SECRET_NAMES.map(foldName));

/** How much of a value is masked: `secret` spares most members of an object, `password` none. */
type Secrecy = 'plain' | 'secret' | 'password';

type Replace = (secret: string | number) => string | number;

/** No JSON value of the same type is shorter, so this replacement cannot enlarge an event. */
const shortest: Replace = (secret) => (typeof secret === 'string' ? '' : 0);

/** Returns the fields without secrets. Masking never takes their canonical JSON past `bytesMax`. */
export function maskSecrets(fields: Fields, bytesMax: number): Fields {
  let secrets = 0;
  const masked = maskFields(fields, 'plain', () => {
    secrets++;
    return REDACTED;
  });
  if (secrets === 0) return fields;
  // As in the other implementations, a value that JSON cannot keep is an error even if it is
  // secret.
  encode(fields);
  return encode(masked).length <= bytesMax ? masked : maskFields(fields, 'plain', shortest);
}

const encode = (fields: Fields): Uint8Array => encodeUtf8(canonicalJson(toJsonValue(fields)));

function mask(value: unknown, secrecy: Secrecy, replace: Replace): unknown {
  const isSecret = secrecy !== 'plain';
  if (typeof value === 'string' || typeof value === 'number') return isSecret ? replace(value) : value;
  if (Array.isArray(value)) return value.map((item) => mask(item, secrecy, replace));
  if (!isPlainObject(value)) return value;
  return isSecret && isBuffer(value) ? replace('') : maskFields(value, secrecy, replace);
}

/** True for the JSON of Node's bytes, such as a binary column. Other languages encode a string. */
const isBuffer = ({ type, data }: Fields): boolean => type === 'Buffer' && Array.isArray(data);

function maskFields(fields: Fields, secrecy: Secrecy, replace: Replace): Fields {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, mask(value, secrecyOf(name, secrecy), replace)]),
  );
}

function secrecyOf(member: string, parent: Secrecy): Secrecy {
  const name = foldName(member);
  if (parent === 'password' || PASSWORDS.has(name)) return 'password';
  return SECRETS.has(name) || (parent === 'secret' && VALUE_NAMES.includes(name)) ? 'secret' : 'plain';
}
