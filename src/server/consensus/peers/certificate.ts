// Generates a node's certificate. Node.js cannot create certificates, and an X.509 library would
// slow down startup.
import { createPublicKey, sign, type KeyObject } from 'node:crypto';

/** ASN.1 DER tags. */
const INTEGER = 0x02;
const BIT_STRING = 0x03;
const OBJECT_ID = 0x06;
const UTF8_STRING = 0x0c;
const SEQUENCE = 0x30;
const SET = 0x31;
const UTC_TIME = 0x17;
const GENERALIZED_TIME = 0x18;
const VERSION = 0xa0;

const ED25519 = der(SEQUENCE, der(OBJECT_ID, [0x2b, 0x65, 0x70]));
const COMMON_NAME = der(OBJECT_ID, [0x55, 0x04, 0x03]);
const X509_V3 = der(VERSION, der(INTEGER, [2]));
const SERIAL = der(INTEGER, [1]);
const VALIDITY = der(
  SEQUENCE,
  der(UTC_TIME, Buffer.from('200101000000Z')),
  der(GENERALIZED_TIME, Buffer.from('99991231235959Z')),
);

/**
 * A certificate in PEM for an Ed25519 key, which never expires. The signed bytes contain control
 * characters, so the signature cannot be mistaken for that of a checkpoint.
 */
export function createCertificate(key: KeyObject, commonName: string, issuerKey = key): string {
  const subject = nameOf(commonName);
  const issuer = issuerKey === key ? subject : nameOf('qed log');
  const publicKey = createPublicKey(key).export({ format: 'der', type: 'spki' });
  const content = der(SEQUENCE, X509_V3, SERIAL, ED25519, issuer, VALIDITY, subject, publicKey);
  // The first byte is the number of unused trailing bits.
  const signature = der(BIT_STRING, [0], sign(null, content, issuerKey));
  const lines = der(SEQUENCE, content, ED25519, signature)
    .toString('base64')
    .match(/.{1,64}/g)!;
  return ['-----BEGIN CERTIFICATE-----', ...lines, '-----END CERTIFICATE-----', ''].join('\n');
}

function nameOf(commonName: string): Buffer {
  return der(SEQUENCE, der(SET, der(SEQUENCE, COMMON_NAME, der(UTF8_STRING, Buffer.from(commonName)))));
}

function lengthOf({ length }: Buffer): readonly number[] {
  if (length > 0xffff) throw new RangeError(`DER value of ${length} bytes is too long`);
  if (length > 0xff) return [0x82, length >> 8, length & 0xff];
  return length < 0x80 ? [length] : [0x81, length];
}

function der(tag: number, ...parts: readonly (Uint8Array | readonly number[])[]): Buffer {
  const content = Buffer.concat(parts.map((part) => Uint8Array.from(part)));
  return Buffer.concat([Buffer.from([tag, ...lengthOf(content)]), content]);
}
