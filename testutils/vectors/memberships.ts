// Vectors for bulk membership proofs.
import { encodeHex } from '../../src/crypto/encoding.ts';
import { signedLog } from '../fixtures/signed-log.ts';
import { digestOf } from '../reference/balloon.ts';
import { type MembershipsJson } from '../fixtures/responses.ts';

export function makeMembershipVectors() {
  const events = Array.from({ length: 30 }, (_, i) => digestOf(`event ${i}`));
  const log = signedLog([events.slice(0, 9), events.slice(5)]);
  const memberships = [1, 8].flatMap((count) => {
    const requested = [...events.slice(3, 3 + count), digestOf('absent')];
    const { signedSnapshot, ...proof } = log.memberships(requested);
    const make = (why: string, forgery: Partial<MembershipsJson>, eventDigests = requested) => ({
      why,
      holds: why === 'holds',
      eventDigests: eventDigests.map(encodeHex),
      snapshot: signedSnapshot.snapshot,
      proof: { ...proof, ...forgery },
    });
    const at = proof.tree.findLastIndex((item) => item.includes(':'));
    const [key = '', version] = proof.tree[at]!.split(':');
    const left =
      Buffer.from('qed hyper tree leaf v1\0\0').toString('hex') +
      Number(version).toString(16).padStart(16, '0');
    return [
      make('holds', {}),
      make('another logged event was requested too', {}, [...requested, events[0]!]),
      make('an added event', { events: [...log.memberships([events[0]!]).events, ...proof.events] }),
      make('a denied event', { events: proof.events.slice(1) }),
      make('a missing node', { tree: proof.tree.slice(1) }),
      make('a trailing item', { tree: [...proof.tree, 'empty'] }),
      make('a hash in place of a leaf', { tree: proof.tree.with(at, key) }),
      make('a leaf shown as a node', { tree: proof.tree.toSpliced(at, 1, 'node', left, key) }),
    ];
  });
  return { about: 'bulk membership proofs, verified against the given snapshot', memberships };
}
