import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { encodeU64 } from '../../../core/crypto/encoding.ts';
import { createRevisionGuard, DISCONNECTED_MS } from './revision-guard.ts';

/** etcd is at revision 5. A peer without a revision is down. */
function setup(
  revisions: readonly (number | undefined)[],
  voters = ['self', ...revisions.map((_, at) => `node${at}`)],
) {
  const state = { now: 0, revisions };
  const revisionGuard = createRevisionGuard({
    now: () => state.now,
    readRevision: () => Promise.resolve(5),
    voters: () => voters,
    peers: () =>
      state.revisions.map((revision, at) => ({
        nodeId: `node${at}`,
        fetch: () =>
          revision === undefined ? Promise.reject(new Error('down')) : Promise.resolve(encodeU64(revision)),
      })),
  });
  return { state, continuity: revisionGuard };
}

it.each([
  [[], 'accepted'],
  [[5, undefined], 'accepted'],
  [[undefined], 'no-leader'],
  [[undefined, undefined], 'no-leader'],
  [[5, 6], 'etcd-lost'],
])('peer revisions %j: %s', async (revisions, code) => {
  const { continuity: revisionGuard } = setup(revisions);
  expect(await codeOfPromise(revisionGuard.confirm())).toBe(code);
  expect(revisionGuard.isConfirmed()).toBe(code === 'accepted');
});

it.each([
  [['node0'], 'no-leader'],
  [['self', 'node0'], 'no-leader'],
  [['self', 'node0', 'node1'], 'accepted'],
])('counts only the voters %j, of which node0 is down: %s', async (voters, code) => {
  const { continuity: revisionGuard } = setup([undefined, 5, 5, 5], voters);
  expect(await codeOfPromise(revisionGuard.confirm())).toBe(code);
});

it('needs its peers again only after a long disconnection from etcd', async () => {
  const { state, continuity: revisionGuard } = setup([5]);
  await revisionGuard.confirm();
  state.revisions = [undefined];
  state.now += DISCONNECTED_MS - 1;
  expect(await codeOfPromise(revisionGuard.confirm())).toBe('accepted');
  state.now += DISCONNECTED_MS;
  expect(revisionGuard.isConfirmed()).toBe(false);
  expect(await codeOfPromise(revisionGuard.confirm())).toBe('no-leader');
});
