import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { hex, labelDigest as referenceDigest } from '../../../testutils/reference/log.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { checkGivenLabels, labelDigest } from './labels.ts';
import { isTenantName, tenantFromKey } from './tenant.ts';

const distinct = (length: number) => Array.from({ length }, (_, i) => String(i));

it('validates given labels', () => {
  for (const labels of [[], distinct(15), ['é'.repeat(128)], ['qed', 'a', 'A']])
    expect(codeOf(() => checkGivenLabels(labels))).toBe('accepted');
  for (const labels of [
    distinct(16),
    [''],
    ['\ud800'],
    ['€'.repeat(86)],
    ['a', 'a'],
    ['qed:x'],
    ['gateway:1'],
  ])
    expect(codeOf(() => checkGivenLabels(labels))).toBe('bad-request');
});

it.each([256, 257])('hashes all of a label of %d bytes', (length) => {
  const label = 'a'.repeat(length);
  expect(hex(labelDigest(nativeHash, label, undefined))).toBe(referenceDigest(label));
});

it('validates tenant names', () => {
  const valid = ['a b', 'é'.repeat(64), '😀'];
  expect([...valid, '', 'a\n', '\x85', '\ud800', 'é'.repeat(65)].filter(isTenantName)).toEqual(valid);
});

it('rejects a tenant key of another length, which could give another name the same ID', () => {
  const key = new Uint8Array(16);
  expect(codeOf(() => tenantFromKey(nativeHash, { name: 'acme', key }))).toBe('accepted');
  const shifted = () => tenantFromKey(nativeHash, { name: 'cme', key: Uint8Array.of(...key, 0x61) });
  expect(codeOf(shifted)).toBe('bad-request');
  expect(shifted).toThrow('a tenant key has 16 bytes, not 17');
});
