import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { payloadOf, Place } from './place.ts';

it('counts a corrupt block as present but unreadable, until it is cut off', () => {
  const place = new Place('node', () => undefined);
  const name = '0.payloads';
  const write = (text: string) => place.update(name, encodeUtf8(text));
  write(payloadOf(0) + payloadOf(1));
  place.markDamaged(name, payloadOf(0).length, new Set([1]));
  write(`${payloadOf(0)}=event 1>${payloadOf(2)}`);
  expect([place.find(1), place.hasIntact(1)]).toEqual([name, false]);
  write(payloadOf(0));
  expect(place.find(1)).toBeUndefined();
  write(payloadOf(0) + payloadOf(1));
  expect(place.hasIntact(1)).toBe(true);
});
