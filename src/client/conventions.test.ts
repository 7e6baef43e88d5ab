import { readFileSync } from 'node:fs';
import { largeRecords } from '../../testutils/vectors/large-record.ts';
import { decodeUtf8, encodeHex } from '../core/crypto/encoding.ts';
import { parseBoundCredential } from '../core/verify/live/bound-credential.ts';
import { auditPayload, salted, type AuditEvent } from './audit-event.ts';
import { bytesOf } from './session.ts';

const vectors = JSON.parse(
  readFileSync(new URL('../../testutils/vectors/sdk.json', import.meta.url).pathname, 'utf8'),
) as {
  records: { event: AuditEvent; payload: string }[];
  invalidRecords: { change: object; error: string }[];
  credentials: { text: string }[];
  malformedCredentials: string[];
};

const LOGIN = { action: 'a', actor: { id: 'u' } };
const encode = (event: AuditEvent): string => decodeUtf8(bytesOf(auditPayload(event, 1_000)))!;

it('encodes and validates audit events like the other SDKs', () => {
  for (const { event, payload } of [...vectors.records, ...largeRecords()])
    expect(encode({ ...event, tenant: 'acme' }).replace(/[0-9a-f]{32}/, '')).toBe(payload);
  for (const { change, error } of vectors.invalidRecords)
    expect(() => encode({ ...LOGIN, ...change })).toThrow(error);
  expect(encode(LOGIN)).toContain('"occurredAt":"1970-01-01T00:00:01.000Z"');
  expect(() => encode({ ...LOGIN, occurredAt: new Date(NaN) })).toThrow('occurredAt');
  expect(() => encode({ ...LOGIN, metadata: new Map([[1, 2]]) })).toThrow('metadata');
});

it("masks what toJSON returns, and leaves the caller's object as it is", () => {
  const metadata = { password: { to: ['hunter2'] }, apiKey: { toJSON: () => 'hunter2' } };
  const event = { ...LOGIN, actor: { id: 'u', metadata }, metadata };
  const before = JSON.stringify(event);
  expect(encode(event)).not.toContain('hunter2');
  expect(JSON.stringify(event)).toBe(before);
});

it('parses bound credentials like the other SDKs', () => {
  for (const { text, ...expected } of vectors.credentials) {
    const { secret, tenant } = parseBoundCredential(text);
    expect({ secret, tenant: tenant?.name ?? '', key: tenant ? encodeHex(tenant.key) : '' }).toEqual(
      expected,
    );
  }
  for (const text of vectors.malformedCredentials)
    expect(() => parseBoundCredential(text)).toThrow('malformed');
});

it('adds a fresh salt, and rejects values that would lose content', () => {
  expect(JSON.stringify(salted({ id: 1 }))).toMatch(/^\{"id":1,"salt":"[0-9a-f]{32}"\}$/);
  expect(salted({})).not.toEqual(salted({}));
  for (const value of [[1], new Map(), { toJSON: () => 1 }, { salt: 1 }])
    expect(() => salted(value)).toThrow('cannot salt');
});
