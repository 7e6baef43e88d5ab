// Vectors for bulk membership proofs.
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { signedLog, type SignedLog } from '../fixtures/signed-log.ts';
import { digestOf } from '../reference/balloon.ts';
import { rootOfPruned } from '../reference/hyper.ts';
import { type MembershipsJson } from '../fixtures/responses.ts';

/** The log has signed the root of each tree, so no hash can reveal the forgery. */
function signedTrees(log: SignedLog, first: Uint8Array) {
  const key = (prefix: string) => prefix.padEnd(64, '0');
  const ghost = key('0001');
  const sibling = key('ab');
  const make = (
    why: string,
    holds: boolean,
    tree: string[],
    shown = digestOf('absent'),
    requested = ghost,
  ) => {
    const { signedSnapshot, ...proof } = log.memberships([shown]);
    const snapshot = { ...signedSnapshot.snapshot, hyperDigest: rootOfPruned(tree) };
    return { why, holds, eventDigests: [requested], snapshot, proof: { ...proof, tree } };
  };
  const leftmost = (depth: number, item: string) => [
    ...new Array<string>(depth).fill('node'),
    item,
    ...new Array<string>(depth).fill(sibling),
  ];
  return [
    make('a leaf with the version of its event', true, [`${encodeHex(first)}:0`], first, encodeHex(first)),
    make('a leaf with the version of another event', false, [`${ghost}:0`], first),
    make('another leaf at the position of the key', true, leftmost(9, `${key('007f')}:0`)),
    make('a leaf misplaced by a whole byte', false, leftmost(9, `${key('017f')}:0`)),
    make('a leaf misplaced by its last bit', false, leftmost(9, `${key('00ff')}:0`)),
    make('a leaf outside the query', false, ['node', `${key('01')}:0`, `${key('80')}:1`]),
    make('zeros in place of an empty left subtree', false, ['node', key(''), sibling]),
    make('zeros in place of an empty right subtree', false, ['node', ...leftmost(1, 'empty'), key('')]),
  ];
}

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
  memberships.push(...signedTrees(log, events[0]!));
  return { about: 'bulk membership proofs, verified against the given snapshot', memberships };
}
