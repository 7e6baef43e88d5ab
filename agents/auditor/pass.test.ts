// A pass makes its own checks of continuity, whatever its caller has verified or lost.
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { signedTreeOf } from '../../testutils/fixtures/log-source.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { readersOf } from '../../testutils/fixtures/replay-inputs.ts';
import { signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { trustKey, type TrustRoot } from '../../src/core/verify/trust.ts';
import { openReplica } from '../../src/server/replay/audit-replica.ts';
import { openReplayer } from './pass.ts';

const NEXT_KEY = { origin: 'example.org/next', seed: 2 };
const logOf = (events: readonly string[], key = {}) =>
  signedLog(
    events.map((event) => payloadRequest([event])),
    key,
  );
const audited = logOf(['a', 'b']);

/** Returns the size of the replica afterwards. */
async function runPass(log: SignedLog, statePath?: string, trust = trustKey(log.trust.log)): Promise<number> {
  const { target: head, tree } = await signedTreeOf(log);
  const { run, replica, close } = await openReplayer({ trust, hash, statePath, now: Date.now });
  const newestTree = () => Promise.resolve(tree);
  expect(await run({ head, tree, readers: readersOf(() => log), newestTree }).finally(close)).toBeUndefined();
  return replica.size;
}

it('rejects a log that is shorter than the replica, or has another history', () =>
  withTempDir(async (path) => {
    await runPass(audited, path);
    await expect(runPass(logOf(['a']), path)).rejects.toMatchObject({
      code: 'version-unknown',
      message: 'the checkpoint has 1 entries, but 2 were audited earlier',
    });
    for (const events of [
      ['a', 'x'],
      ['a', 'x', 'c'],
    ])
      await expect(runPass(logOf(events), path)).rejects.toMatchObject({
        code: 'consistency-mismatch',
        message: 'the log no longer begins with the 2 entries audited earlier',
      });
    expect(await runPass(logOf(['a', 'b', 'c']), path)).toBe(3);
  }));

describe('after a change of the signing key', () => {
  const next = logOf(['a', 'b', 'c'], NEXT_KEY);
  const past = { verifier: audited.trust.log, size: 2, root: audited.snapshots[1]!.historyDigest };
  const trust: TrustRoot = { ...trustKey(next.trust.log), past: [{ ...past, isRevoked: false }] };

  it('continues a replica only if the trust file lists its origin', () =>
    withTempDir(async (path) => {
      await runPass(audited, path);
      await expect(runPass(next, path)).rejects.toMatchObject({
        code: 'trust-outdated',
        message: 'the origin example.org/log is not trusted: expected example.org/next',
      });
      expect(await runPass(next, path, trust)).toBe(3);
    }));

  it.each([
    [false, 'consistency-mismatch'],
    [true, 'key-revoked'],
  ])('keeps a cut replica that contradicts the past root (revoked: %s)', (isRevoked, code) =>
    withTempDir(async (path) => {
      await runPass(logOf(['a', 'x', 'y']), path);
      await expect(runPass(next, path, { ...trust, past: [{ ...past, isRevoked }] })).rejects.toMatchObject({
        code,
      });
    }),
  );

  it.each([
    [['a'], 'version-unknown', 'the checkpoint has 1 entries, but example.org/log left 2'],
    [
      ['a', 'x'],
      'consistency-mismatch',
      'the audited history contradicts the past line of example.org/log at size 2',
    ],
  ])('rejects the history %j, which lacks that of the earlier key', (events, code, message) =>
    expect(runPass(logOf(events, NEXT_KEY), undefined, trust)).rejects.toMatchObject({ code, message }),
  );
});

it('refuses a replica with rows of another format and keeps them, until the replica is removed', () =>
  withTempDir(async (statePath) => {
    await runPass(audited, statePath);
    const open = () => openReplica({ hash, path: join(statePath, 'replica', 'full') });
    const row = { key: Uint8Array.of(0x78, 0x70), value: new Uint8Array(32).fill(1) };
    const before = await open();
    await before.store.write([{ type: 'put', ...row }]).finally(before.close);
    await expect(runPass(logOf(['a', 'b', 'c']), statePath)).rejects.toMatchObject({
      code: 'store-corrupt',
      message: expect.stringContaining('is from another build of qed') as unknown,
      hint: expect.stringContaining('Remove "replica" from the state directory') as unknown,
    });
    const after = await open();
    const kept = [after.size, [...after.store.get(row.key)!]];
    await after.close();
    expect(kept).toEqual([2, [...row.value]]);
    await rm(join(statePath, 'replica'), { recursive: true });
    expect(await runPass(audited, statePath)).toBe(2);
  }));
