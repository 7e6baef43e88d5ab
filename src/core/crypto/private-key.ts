// Parses private keys: OpenSSH files as `ssh-keygen -t ed25519` writes them, and PKCS#8 PEM, plain
// or encrypted. Touches no file: keys.ts reads them and checks their permissions. Error messages
// never contain key material.
//
// Encrypted OpenSSH files are rejected, with a hint on how to decrypt them. They need
// bcrypt_pbkdf, which neither Node nor any maintained package has. OpenSSL decrypts PKCS#8.
import { createPrivateKey, type KeyObject } from 'node:crypto';
import { ByteReader } from '../base/bytes.ts';
import { QedError } from '../base/errors.ts';
import { shellQuote } from './shell-quote.ts';
import { decodeBase64, decodeUtf8, encodeUtf8, equalBytes } from './encoding.ts';
import { privateKeyFromSeed, publicKeyOf, SEED_BYTES } from './ed25519-node.ts';

export interface PrivateKeySource {
  /** The file that the text was read from, for messages and commands. */
  readonly path: string;
  readonly passphrase?: string | undefined;
}

export function parsePrivateKey(text: string, source: PrivateKeySource): KeyObject {
  const { label, bytes } = parsePem(text, source);
  switch (label) {
    case 'OPENSSH PRIVATE KEY':
      return parseOpenSsh(bytes, source);
    case 'PRIVATE KEY':
    case 'ENCRYPTED PRIVATE KEY':
      return parsePkcs8(bytes, label === 'ENCRYPTED PRIVATE KEY', source);
    default:
      throw malformed(source, `unsupported PEM type "${label.slice(0, 40)}"`);
  }
}

export { shellQuote };

/**
 * Accepts one PEM block and nothing else. Lines may end in CRLF and have any length, but their
 * base64 must be canonical.
 */
function parsePem(
  text: string,
  source: PrivateKeySource,
): { readonly label: string; readonly bytes: Uint8Array } {
  const block = /^-----BEGIN ([A-Z0-9 ]+)-----\n([A-Za-z0-9+/=\n]+)\n-----END \1-----\n?$/;
  const parts = block.exec(text.replaceAll('\r\n', '\n'));
  const bytes = parts && decodeBase64(parts[2]!.replaceAll('\n', ''));
  if (!bytes) {
    const label = /^-----BEGIN ([A-Z0-9 ]{1,40})-----/.exec(text)?.[1];
    throw malformed(
      source,
      label ? `its "${label}" block is corrupt or in a legacy format` : 'it is not one PEM block',
    );
  }
  return { label: parts[1]!, bytes };
}

function parsePkcs8(der: Uint8Array, encrypted: boolean, source: PrivateKeySource): KeyObject {
  const { path, passphrase } = source;
  if (encrypted && !passphrase) {
    throw new QedError('key-encrypted', `the private key ${path} is encrypted and no passphrase was given`, {
      hint: 'Set its passphrase in the environment variable QED_KEY_PASSPHRASE.',
    });
  }
  const key = openPkcs8(der, encrypted ? passphrase : undefined);
  // A wrong passphrase can decrypt to garbage, so OpenSSL's error does not distinguish it from a
  // corrupt key.
  if (!key && encrypted) {
    throw new QedError('key-encrypted', `cannot decrypt the private key ${path} with the given passphrase`);
  }
  if (!key) throw malformed(source, 'its PKCS#8 content is corrupt');
  if (key.asymmetricKeyType !== 'ed25519')
    throw malformed(source, `it is of type ${key.asymmetricKeyType ?? 'unknown'}`);
  return key;
}

/**
 * Parses a PKCS#8 key, or returns undefined. OpenSSL's error is dropped, because a user could not
 * act on it.
 */
function openPkcs8(der: Uint8Array, passphrase: string | undefined): KeyObject | undefined {
  try {
    const secret = passphrase === undefined ? {} : { passphrase };
    return createPrivateKey({ key: Buffer.from(der), format: 'der', type: 'pkcs8', ...secret });
  } catch {
    return undefined;
  }
}

// The OpenSSH container (PROTOCOL.key in its sources). Each string has its length before it, as a
// u32:
//   "openssh-key-v1\0"  cipher  kdf  kdf options  u32 number of keys  public key  private section
// The private section of one unencrypted key, padded with the bytes 1, 2, 3 … to a multiple of 8:
//   u32 check  u32 the same check  "ssh-ed25519"  public[32]  seed ‖ public [64]  comment  padding
const MAGIC = encodeUtf8('openssh-key-v1\0');
const KEY_TYPE = 'ssh-ed25519';
const PADDING_BLOCK = 8;

function parseOpenSsh(bytes: Uint8Array, source: PrivateKeySource): KeyObject {
  const corrupt = () => malformed(source, 'its OpenSSH content is corrupt');
  if (!equalBytes(bytes.subarray(0, MAGIC.length), MAGIC)) throw corrupt();
  const outer = new ByteReader(bytes.subarray(MAGIC.length), corrupt);
  const cipher = readText(outer);
  const kdf = readText(outer);
  const kdfOptions = outer.sized();
  const keys = outer.u32();
  const publicBlob = outer.sized();
  const section = outer.sized();
  if (cipher !== 'none' || kdf !== 'none') throw encryptedOpenSsh(source);
  if (kdfOptions.length > 0 || keys !== 1 || outer.rest().length > 0) throw corrupt();
  const publicKey = readPublicBlob(publicBlob, source, corrupt);
  return readPrivateSection(section, publicKey, corrupt);
}

function readPublicBlob(blob: Uint8Array, source: PrivateKeySource, corrupt: () => QedError): Uint8Array {
  const reader = new ByteReader(blob, corrupt);
  const type = readText(reader);
  if (type !== KEY_TYPE) throw malformed(source, `it is of type ${JSON.stringify(type.slice(0, 40))}`);
  const publicKey = reader.sized();
  reader.end();
  return publicKey;
}

function readPrivateSection(section: Uint8Array, publicKey: Uint8Array, corrupt: () => QedError): KeyObject {
  const reader = new ByteReader(section, corrupt);
  const checks = [reader.u32(), reader.u32()];
  const type = readText(reader);
  const innerPublic = reader.sized();
  const secret = reader.sized();
  reader.sized(); // The comment may be any bytes.
  const padding = reader.rest();
  const isValid =
    section.length % PADDING_BLOCK === 0 &&
    padding.length < PADDING_BLOCK &&
    padding.every((byte, at) => byte === at + 1) &&
    checks[0] === checks[1] &&
    type === KEY_TYPE &&
    equalBytes(innerPublic, publicKey) &&
    equalBytes(secret.subarray(SEED_BYTES), publicKey);
  if (!isValid) throw corrupt();
  const key = privateKeyFromSeed(secret.subarray(0, SEED_BYTES));
  // The file holds the public key three times. All copies must equal the key derived from the seed.
  // This also checks their length.
  if (!equalBytes(publicKeyOf(key), publicKey)) throw corrupt();
  return key;
}

function readText(reader: ByteReader): string {
  return decodeUtf8(reader.sized()) ?? reader.fail('invalid UTF-8');
}

function encryptedOpenSsh({ path }: PrivateKeySource): QedError {
  return new QedError(
    'key-encrypted',
    `the OpenSSH private key ${path} is encrypted, which is not supported`,
    {
      hint:
        `Remove the passphrase: ssh-keygen -p -N '' -f ${shellQuote(path)}. ` +
        'Or create an encrypted PKCS#8 key: run qed generate keypair with QED_KEY_PASSPHRASE set.',
    },
  );
}

function malformed({ path }: PrivateKeySource, reason: string): QedError {
  return new QedError('key-malformed', `cannot parse the private key ${path}: ${reason}`, {
    hint: 'Generate an Ed25519 key with qed generate keypair or ssh-keygen -t ed25519.',
  });
}
