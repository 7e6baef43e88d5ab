import { cpSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openSqliteSink } from '../../agents/publisher/sqlite-sink.ts';
import { encodeManifest, parseManifest } from '../../src/server/archive/manifest.ts';
import { memoryBudget } from '../../src/core/base/memory/budget.ts';
import { createKeyFiles } from '../../src/core/crypto/keys.ts';
import { LOG_KEY } from '../../src/core/crypto/vkey.ts';
import { readLogKey } from '../../src/server/runtime/startup/identity.ts';
import { openHead } from '../../src/core/verify/head.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { recoveryEvent } from '../../src/core/protocol/system-events/recovery.ts';
import { TreeStore } from '../../src/server/state/hyper-disk/tree-store.ts';
import { systemRequest } from '../../src/server/state/request.ts';
import { continueTrust, parseTrust } from '../../src/core/verify/trust.ts';
import { replaceMethod } from '../../testutils/fakes/replace-method.ts';
import { salt } from '../../testutils/fixtures/replay-inputs.ts';
import { publishLog } from '../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { signedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openStoreAt } from '../archive/locations.ts';
import { restoreCommand } from '../archive/restore.ts';
import { auditCommand } from './audit.ts';

const logOf = (...events: string[]) => signedLog(events.map((event) => payloadRequest([event])));

async function archive(directory: string, event: string, log = logOf(event)) {
  const path = join(directory, event);
  const store = await openStoreAt(path, '--to');
  await publishLog(store, log);
  await store.close();
  return { path, vkey: log.signer.vkey };
}

it('names qed verify when given a file', () =>
  withTempDir(async (directory) => {
    const proof = join(directory, 'proof.json');
    writeFileSync(proof, '{}');
    const { exitCode, err } = await runCommand(auditCommand, [
      'audit',
      proof,
      '--trust',
      logOf('a').signer.vkey,
    ]);
    expect([exitCode, err]).toEqual([64, expect.stringContaining('qed verify')]);
  }));

it.each(['audit', 'restore'])('opens the trees of %s within --memory', (name) =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const limits: number[] = [];
    const restore = replaceMethod(TreeStore.prototype, 'load', (load, ...args) => {
      limits.push(memoryBudget().limit);
      return load(...args);
    });
    const flags = ['--trust', vkey, '--memory', '3G'];
    const state = join(directory, 'state');
    const { exitCode } = await (
      name === 'audit'
        ? runCommand(auditCommand, ['audit', path, '--state-dir', state, ...flags])
        : runCommand(restoreCommand, ['restore', '--from', path, '--path', state, ...flags])
    ).finally(restore);
    expect([exitCode, new Set(limits)]).toEqual([0, new Set([3 * 2 ** 30])]);
  }),
);

it('keeps the evidence of earlier audits', () =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const fork = await archive(directory, 'other');
    const earlier = join(directory, 'evidence.json');
    const later = join(directory, 'evidence-2.json');
    writeFileSync(earlier, 'earlier');
    const args = ['audit', path, '--vkey', vkey, '--compare', fork.path, '--evidence', earlier];
    for (let run = 0; run < 2; run++)
      expect((await runCommand(auditCommand, args)).out).toContain(`Evidence is in ${later}.`);
    expect(readFileSync(earlier, 'utf8')).toBe('earlier');
    expect(readFileSync(later, 'utf8')).toContain('split-view');
  }));

it('is incomplete if the state directory cannot be written', () =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const state = join(directory, 'state');
    mkdirSync(state);
    symlinkSync(join(directory, 'missing', 'replica'), join(state, 'replica'));
    const { exitCode, out } = await runCommand(auditCommand, [
      'audit',
      path,
      '--vkey',
      vkey,
      '--state-dir',
      state,
    ]);
    expect([exitCode, out]).toEqual([2, expect.stringContaining('store-')]);
  }));

it('prints the verdict and the evidence if their files cannot be written', () =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const fork = await archive(directory, 'other');
    const missing = join(directory, 'missing', 'file');
    const args = ['audit', path, '--vkey', vkey, '--report', missing, '--evidence', missing];

    const failed = await runCommand(auditCommand, [...args, '--compare', fork.path]);
    expect(failed.exitCode).toBe(1);
    expect(failed.out).toContain('Failed');
    expect(failed.out).not.toContain('Evidence is in');
    expect(failed.err).toContain('split-view');

    const verified = await runCommand(auditCommand, args);
    expect(verified.exitCode).toBe(2);
    expect(verified.out).toContain('Verify: OK');
    expect(verified.err).toContain('--report');
  }));

describe('--compare with a sink', () => {
  const log = logOf('a', 'b', 'c');
  const fork = logOf('x', 'y', 'z');
  const audited = logOf('a', 'b');
  const line = (version: number, of = log): string => JSON.stringify(of.signedSnapshot(version));

  async function comparer(directory: string) {
    const { path, vkey } = await archive(directory, 'log', audited);
    const args = ['audit', path, '--vkey', vkey, '--wait', '0', '--evidence', join(directory, 'e.json')];
    return async (sink: string) => {
      const { exitCode, out } = await runCommand(auditCommand, [...args, '--compare', sink]);
      return [exitCode, out];
    };
  }

  it.each([
    ['late and repeated lines', [line(1), line(0), line(1)], 0, '3 snapshots listed'],
    ['no lines', [], 2, 'no snapshots'],
    ['an edited line', [line(0).replace('"time":17', '"time":16'), line(1)], 2, 'snapshot-mismatch'],
    ['a line cut short', [line(0), '{"snapshot":'], 2, 'snapshot 2 of file:'],
    ['a longer history', [line(2), line(0)], 2, 'head-rollback'],
    ['a fork after an invalid line', ['{}', line(0, fork), line(1)], 1, 'Evidence is in'],
    ['two histories beyond the checkpoint', [line(2), line(2, fork)], 1, 'Evidence is in'],
  ])('checks a file with %s', (_name, lines, exitCode, text) =>
    withTempDir(async (directory) => {
      const compare = await comparer(directory);
      const path = join(directory, 'sink');
      writeFileSync(path, lines.map((one) => `${one}\n`).join(''));
      expect(await compare(`file:${path}`)).toEqual([exitCode, expect.stringContaining(text)]);
    }),
  );

  it('verifies a database, but no sink that it cannot read', () =>
    withTempDir(async (directory) => {
      const compare = await comparer(directory);
      const path = join(directory, 'sink');
      expect(await compare(`file:${directory}`)).toEqual([2, expect.stringContaining('store-failed')]);
      expect(await compare('ws::6001')).toEqual([64, '']);
      const sink = openSqliteSink({ path, trust: log.trust, now: () => 0, onContradiction: () => undefined });
      expect(await compare(sink.name)).toEqual([2, expect.stringContaining('does not exist')]);
      await sink.send([{ version: 0, line: line(0) }], null, new AbortController().signal);
      await sink.close();
      expect(await compare(sink.name)).toEqual([0, expect.stringContaining('1 snapshot listed')]);
    }));
});

describe('a recovered log', () => {
  const kept = logOf('a', 'b');
  const ahead = logOf('a', 'b', 'lost');
  const previousVkey = kept.signer.vkey;
  const second = { origin: 'example.org/log/2', seed: 2 };
  const { vkey, verifier } = signedLog([], second).signer;
  const record = { salt, previousVkey, vkey, cut: 2, acceptsDataLoss: true, isRevoked: false };
  const recoveredFrom = (...events: string[]) =>
    signedLog(
      [...events.map((event) => payloadRequest([event])), systemRequest(hash, recoveryEvent, record)],
      second,
    );
  const recovered = recoveredFrom('a', 'b');
  const rewritten = recoveredFrom('x', 'b');
  const trustOf = (log = kept, isRevoked = false) =>
    continueTrust(previousVkey, verifier, { size: 2, root: log.snapshots[1]!.historyDigest }, isRevoked);

  async function run(directory: string, log: typeof kept, trust: string, ...flags: string[]) {
    const { path } = await archive(directory, `archive-${readdirSync(directory).length}`, log);
    writeFileSync(`${path}.txt`, trust);
    const { exitCode, out } = await runCommand(auditCommand, [
      'audit',
      path,
      '--trust',
      `${path}.txt`,
      ...flags,
    ]);
    return `${exitCode} ${out}`;
  }

  it.each([
    ['its archive', recovered, trustOf(), /^0.*recovered with its first 2 entries.*may be lost/s],
    ['an outdated trust file', recovered, previousVkey, /^2.*trust-outdated/s],
    ['another past root', rewritten, trustOf(), /^1.*contradicts the past line/s],
    ['a copy below the cut', signedLog([payloadRequest(['a'])], second), trustOf(), /^2.*truncated/s],
    ['the old archive', kept, trustOf(), /^0.*has replaced/s],
    ['an old archive beyond the cut', ahead, trustOf(), /^1.*history-lost/s],
    ['the archive of a revoked key', kept, trustOf(kept, true), /^2.*key-revoked/s],
  ])('is judged with %s', (_name, log, trust, expected) =>
    withTempDir(async (directory) => expect(await run(directory, log, trust)).toMatch(expected)),
  );

  it('reports the recovery without private data', () =>
    withTempDir(async (directory) => {
      expect(await run(directory, recovered, trustOf(), '--public-only')).toMatch(
        /^0.*recovered at version 2/s,
      );
    }));

  it.each([
    ['resumes at the cut', kept, /^0.*first 2 entries, because of --state-dir/s],
    ['reports a loss once', ahead, /^2.*history-lost.*lost-\d+\.json/s],
  ])('%s, but rejects a rewrite', (_name, before, expected) =>
    withTempDir(async (directory) => {
      const state = ['--state-dir', join(directory, 'state')];
      expect(await run(directory, before, previousVkey, ...state)).toMatch(/^0/);
      expect(await run(directory, rewritten, trustOf(rewritten), ...state)).toMatch(
        /^1.*consistency-mismatch/s,
      );
      expect(await run(directory, recovered, trustOf(), ...state)).toMatch(expected);
      expect(await run(directory, recovered, trustOf(), ...state)).toMatch(
        /^0.*Verify: OK[^\n]*\n[^\n]*first 3 entries, because of\s+--state-dir/s,
      );
    }),
  );
});

it('tells an archive that a new key has just taken over from a forged one', () =>
  withTempDir(async (directory) => {
    const { path, vkey } = await archive(directory, 'one');
    const manifest = parseManifest(readFileSync(join(path, 'manifest')));
    const head = openHead(parseTrust(vkey), manifest.checkpoint, 'saved');
    function signerOf(file: string, name: string) {
      createKeyFiles(join(directory, file), { name, type: LOG_KEY });
      return readLogKey(join(directory, file), {});
    }
    async function exitCodeWith(trust: string, bytes: Uint8Array) {
      writeFileSync(join(path, 'manifest'), bytes);
      writeFileSync(join(directory, 'trust.txt'), trust);
      const files = ['--trust', join(directory, 'trust.txt'), '--evidence', join(directory, 'evidence')];
      return (await runCommand(auditCommand, ['audit', path, '--wait', '0', ...files])).exitCode;
    }
    const second = signerOf('second', 'log/2');
    const continued = continueTrust(vkey, second.verifier, head, false);
    const revoked = continueTrust(continued, signerOf('third', 'log/3').verifier, head, true);
    const honest = encodeManifest(manifest, second);
    expect(await exitCodeWith(continued, honest)).toBe(0);
    expect(await exitCodeWith(vkey, honest)).toBe(2);
    expect(await exitCodeWith(revoked, honest)).toBe(2);

    expect(await exitCodeWith(continued, encodeManifest(manifest, signerOf('forger', 'log/2')))).toBe(1);
    expect(await exitCodeWith(vkey, encodeManifest(manifest, signerOf('impostor', head.origin)))).toBe(1);
    // An unlisted signer does not hide other events under the genuine checkpoint.
    cpSync((await archive(directory, 'other')).path, path, {
      recursive: true,
      filter: (name) => !name.endsWith('checkpoints'),
    });
    const { tail } = parseManifest(readFileSync(join(path, 'manifest')));
    for (const trust of [vkey, continued])
      expect(await exitCodeWith(trust, encodeManifest({ ...manifest, tail }, second))).toBe(1);
  }));
