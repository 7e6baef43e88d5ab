import { createChannel } from './authenticated-channel.ts';
import { openKey } from './keys.ts';

const bytes = (value: number, length = 32): Uint8Array => new Uint8Array(length).fill(value);
const [alice, bob, eve] = [1, 2, 3].map((seed) => openKey(bytes(seed), 'main')) as [Key, Key, Key];
type Key = ReturnType<typeof openKey>;

/** Creates both ends of a channel. */
function open(a: Key, b: Key, nonceOfB = bytes(5, 16)) {
  const nonce = bytes(4, 16);
  return {
    ours: createChannel(a.sharedSecret(b.publicKey), nonce, nonceOfB),
    theirs: createChannel(b.sharedSecret(a.publicKey), nonceOfB, nonce),
  };
}

it('carries messages in both directions, each once', () => {
  const { ours, theirs } = open(alice, bob);
  const first = ours.authenticate(bytes(7, 3));
  const second = ours.authenticate(bytes(8, 0));
  expect(theirs.open(first)).toEqual(bytes(7, 3));
  expect(theirs.open(first)).toBeUndefined();
  expect(theirs.open(second)).toEqual(bytes(8, 0));
  expect(ours.open(theirs.authenticate(bytes(9, 1)))).toEqual(bytes(9, 1));
});

it('rejects forged, altered, reflected and replayed messages', () => {
  const { ours, theirs } = open(alice, bob);
  const message = ours.authenticate(bytes(7, 3));
  for (let at = 0; at < message.length; at++)
    expect(theirs.open(message.map((byte, place) => (place === at ? byte ^ 1 : byte)))).toBeUndefined();
  expect(theirs.open(message.subarray(0, 39))).toBeUndefined();
  expect(ours.open(message)).toBeUndefined();
  expect(open(alice, bob, bytes(6, 16)).theirs.open(message)).toBeUndefined();
  const forged = createChannel(eve.sharedSecret(bob.publicKey), bytes(4, 16), bytes(5, 16));
  expect(theirs.open(forged.authenticate(bytes(7, 3)))).toBeUndefined();
  expect(theirs.open(message)).toEqual(bytes(7, 3));
});
