import { createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto';
import { createCertificate } from './certificate.ts';

it.each(['', 'qed node 0123456789abcdef'])('signs a certificate for %j with its own key', (name) => {
  const { privateKey, publicKey } = generateKeyPairSync('ed25519');
  const certificate = new X509Certificate(createCertificate(privateKey, name));
  expect(certificate.verify(publicKey)).toBe(true);
  expect(certificate.verify(createPublicKey(generateKeyPairSync('ed25519').privateKey))).toBe(false);
  expect(certificate.publicKey.equals(publicKey)).toBe(true);
  expect(certificate.subject).toBe(`CN=${name}`);
  expect(certificate.issuer).toBe(certificate.subject);
  expect(certificate.validFrom).toBe('Jan  1 00:00:00 2020 GMT');
  expect(certificate.validTo).toBe('Dec 31 23:59:59 9999 GMT');
});

it('rejects an oversized name', () => {
  const { privateKey } = generateKeyPairSync('ed25519');
  expect(() => createCertificate(privateKey, 'n'.repeat(70_000))).toThrow('70000 bytes');
});
