import { generateKeyPairSync } from 'node:crypto';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { createLogSigner } from '../../../core/crypto/signer.ts';
import { encodeManifest } from '../manifest.ts';
import { checkOpen, useOf } from './location-mark.ts';
import { emptyManifest } from './ownership.ts';

const markOf = (json: unknown) => ({ bytes: encodeUtf8(JSON.stringify(json)) });

it.each<[string, unknown, string]>([
  ['a backup', { size: 3 }, 'backup'],
  ['a move from here', { movedFrom: 'here', movedTo: 'there' }, 'left'],
  ['a move that names no source', { movedTo: 'there' }, 'left'],
  ['a move to here', { movedFrom: 'there', movedTo: 'here' }, 'open'],
  ['a move to here that names no source', { movedTo: 'here' }, 'open'],
  ['a move between other locations', { movedFrom: 'first', movedTo: 'second' }, 'open'],
  ['a malformed move', { movedTo: 7 }, 'backup'],
])('reads the mark of %s', (_, json, kind) => {
  expect(useOf('here', undefined, markOf(json)).kind).toBe(kind);
});

it('admits a node only to an open location, and says why not', () => {
  expect(() => checkOpen('here', useOf('here', undefined, undefined))).not.toThrow();
  expect(() => checkOpen('here', { kind: 'backup' })).toThrow('is a copy of an archive');
  expect(() => checkOpen('here', { kind: 'left', movedTo: 'there' })).toThrow('moved from here to "there"');
});

it('reads a closure only in the location that it names, and after the mark of a backup', () => {
  const signer = createLogSigner('log', generateKeyPairSync('ed25519').privateKey);
  const closure = { from: 'here', to: 'there', nonce: '01' };
  const closed = { bytes: encodeManifest({ ...emptyManifest(signer, 1), closure }, signer) };
  const left = { kind: 'left', movedTo: 'there', nonce: '01' };
  expect(useOf('here', closed, undefined)).toEqual(left);
  expect(useOf('here', closed, markOf({ movedTo: 'earlier' }))).toEqual(left);
  expect(useOf('here', closed, markOf({ size: 3 })).kind).toBe('backup');
  for (const replica of ['there', 'third']) expect(useOf(replica, closed, undefined).kind).toBe('open');
  expect(useOf('here', markOf('no manifest'), undefined).kind).toBe('open');
});
