// An import stores payloads before their entries. After an interruption it may continue with
// another history under the same signing key, to which those payloads do not belong.
import { filesOfLog } from '../../../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { readersOf } from '../../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { append, openState, START } from '../../../../testutils/fixtures/test-state.ts';
import { createRouter } from '../../consensus/peers/peer-call.ts';
import { type Peer } from '../../consensus/peers/peer.ts';
import { nativeVerify as verify } from '../../../core/crypto/ed25519-node.ts';
import { decodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { signSnapshot } from '../../../core/protocol/proofs/sign-snapshot.ts';
import { openUnverifiedCopy, restore } from '../../recovery/restore.ts';
import { type StateReader } from '../../state/state-machine.ts';
import { catchUpRoutes } from './catch-up-server.ts';
import { catchUp } from './catch-up.ts';

type History = readonly string[][];

const { signer } = signedLog([]);
const log = signer.verifier;
const COMMON = ['common'];
/** More than one page of payloads. */
const FORK = Array.from({ length: 300 }, (_, i) => `fork ${i}`);

async function payloadsIn({ payloads }: StateReader): Promise<(string | undefined)[]> {
  const { rows } = await payloads.page(0, COMMON.length + FORK.length, Infinity);
  return rows.map(({ payload }) => decodeUtf8(payload));
}

function logOf(history: History) {
  return signedLog(history.map((events) => payloadRequest(events)));
}

async function peerOf(history: History): Promise<Peer> {
  const state = await openState();
  for (const events of history) await append(state, payloadRequest(events), START);
  const respond = createRouter(
    catchUpRoutes({
      state,
      sign: (version) => signSnapshot(state.balloon, version, signer),
      reach: () => Promise.resolve(),
    }),
  );
  return { nodeId: 'peer', fetch: async (path) => (await respond(path))! };
}

const interrupt = () => Promise.reject(new Error('interrupted'));

describe.each([
  { name: 'another history', history: [COMMON, ['real 0', 'real 1']] },
  { name: 'a shorter history', history: [COMMON] },
])('an import that is resumed with $name', ({ history }) => {
  it('keeps no payload of the interrupted restore', () =>
    withTempDir(async (path) => {
      const options = { tables: TABLES, path, hash, log };
      await restore({ ...options, files: filesOfLog(logOf([COMMON])) });
      const fork = logOf([COMMON, FORK]);
      const readers = readersOf(() => fork);
      const items = (from: number) => (from < 256 ? readers.payloads.items(from, 256) : interrupt());
      const failing = filesOfLog(fork, fork.snapshots.length, { ...readers, payloads: { items } });
      await expect(restore({ ...options, files: failing })).rejects.toThrow('interrupted');

      const files = filesOfLog(logOf(history));
      await restore({ ...options, files });
      const { state } = await openUnverifiedCopy({ ...options, files });
      expect(await payloadsIn(state).finally(state.close)).toEqual(history.flat());
    }));

  it('keeps no payload of the interrupted catch-up', async () => {
    const state = await openState();
    const options = { state, index: 0, log, hash, verify, signal: new AbortController().signal };
    const failing = { ...state, importBatches: interrupt };
    const peers = [await peerOf([COMMON, FORK])];
    await expect(catchUp({ ...options, state: failing, peers })).rejects.toThrow('interrupted');
    expect(await payloadsIn(state)).toContain(FORK[0]);

    await catchUp({ ...options, peers: [await peerOf(history)] });
    await append(state, payloadRequest(['next']), START);
    expect(await payloadsIn(state)).toEqual([...history.flat(), 'next']);
  });
});
