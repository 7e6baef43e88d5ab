// The operator, who holds the signing key and can write to the bucket, replaces a small log with
// another history. Only what they cannot replace exposes that: locked objects and saved
// checkpoints.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { audit } from '../../agents/auditor/one-shot/audit.ts';
import { auditCommand } from '../../cmd/audit/audit.ts';
import { checkpointName } from '../../src/server/archive/object-names.ts';
import { archiveFiles } from '../../src/server/archive/open-archive.ts';
import { ArchiveWriter } from '../../src/server/archive/publish/archive-writer.ts';
import { createSchedule } from '../../src/server/archive/publish/schedule.ts';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { type ObjectStore } from '../../src/server/archive/store/object-store.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { formatLine, PROOF_FORMAT } from '../../src/core/verify/saved/format.ts';
import { trustKey } from '../../src/core/verify/trust.ts';
import { memoryObjectStore } from '../fakes/memory-object-store.ts';
import { publishedLogOf, publishLog } from '../fixtures/publish-log.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { runCommand } from '../fixtures/run-client.ts';
import { signedLog, type SignedLog } from '../fixtures/signed-log.ts';
import { withTempDir } from '../fixtures/temp.ts';

const logOf = (...events: string[]) => signedLog(events.map((event) => payloadRequest([event])));
const honest = logOf('login', 'pay 900', 'logout');
const rewritten = logOf('login', 'pay 9', 'logout', 'login');
const truncated = logOf('login');
const LOCKED = checkpointName(3, honest.trust.log);

describe('a locked bucket', () => {
  /** Runs the leader's schedule once. */
  async function bucketOf(log: SignedLog) {
    const store = { ...memoryObjectStore(), locksCheckpoints: true };
    const source = publishedLogOf(log);
    const writer = new ArchiveWriter(store, source);
    await createSchedule({ writer, log: source, everyMs: 1, monotonic: () => 0 })();
    return store;
  }

  /** Locked objects survive as old versions, behind delete markers. */
  async function rewrite(log: SignedLog) {
    const before = await bucketOf(honest);
    const after = await bucketOf(log);
    for (const [name, bytes] of before.content)
      if (name.startsWith('checkpoints/')) after.oldVersions.set(name, [bytes]);
    return after;
  }

  async function auditOf(store: ObjectStore, ...compared: ObjectStore[]) {
    const { status, checks, caveats } = await audit({
      files: archiveFiles(store),
      trust: trustKey(honest.trust.log),
      hash,
      now: Date.now,
      others: compared.map((one) => ({ files: archiveFiles(one), isCompared: true, publishes: false })),
      isArchive: true,
      onProgress: () => undefined,
    });
    return { status, check: checks.findLast(({ name }) => name === 'checkpoints'), caveats };
  }

  it('passes while it is honest, and claims no lock that it has not seen', async () => {
    const { status, check } = await auditOf(await bucketOf(honest));
    expect([status, check?.message]).toEqual(['verified', expect.stringMatching(/1 checkpoint .* no lock/)]);
  });

  it('exposes a rewrite that deletes or overwrites the locked checkpoint', async () => {
    for (const log of [rewritten, logOf('login', 'pay 9', 'logout')]) {
      const { status, check } = await auditOf(await rewrite(log));
      expect([status, check?.code]).toEqual(['failed', 'consistency-mismatch']);
      expect(check?.message).toContain(`${LOCKED} (version 0)`);
      expect(check?.evidence).toBeDefined();
    }
  });

  it('exposes a rewrite as a source of comparison', async () => {
    expect((await auditOf(await bucketOf(rewritten), await rewrite(rewritten))).status).toBe('failed');
  });

  it('exposes a truncation', async () => {
    const { status, check } = await auditOf(await rewrite(truncated));
    expect([status, check?.code]).toEqual(['incomplete', 'head-rollback']);
  });

  it('does not pass if the operator denies access to versions', async () => {
    const store = await rewrite(rewritten);
    const denied = new QedError('store-failed', 'status 403');
    const unlisted = await auditOf({
      ...store,
      listVersions: () => {
        throw denied;
      },
    });
    expect(unlisted.status).toBe('incomplete');
    expect(unlisted.check?.message).toContain('Overwritten and deleted checkpoints');
    const get: ObjectStore['get'] = (name, version) => (version ? Promise.reject(denied) : store.get(name));
    expect((await auditOf({ ...store, get })).status).toBe('incomplete');
  });

  it('names a stray object, which neither blocks audits nor hides a rewrite', async () => {
    const intact = await bucketOf(honest);
    const forged = await rewrite(rewritten);
    for (const { content } of [intact, forged]) content.set('checkpoints/0', encodeUtf8('stray'));
    const { status, caveats } = await auditOf(intact);
    expect(status).toBe('verified');
    expect(caveats).toContainEqual(
      expect.objectContaining({ code: 'archived-checkpoints', cause: 'unsigned', first: 'checkpoints/0' }),
    );
    expect((await auditOf(forged)).status).toBe('failed');
  });
});

describe('a saved checkpoint', () => {
  async function auditIn(directory: string, log: SignedLog, ...flags: string[]) {
    const archive = join(directory, 'archive');
    rmSync(archive, { recursive: true, force: true });
    await publishLog(openDirectory(archive), log);
    const evidence = ['--evidence', join(directory, 'evidence.json')];
    return runCommand(auditCommand, [
      'audit',
      archive,
      '--trust',
      log.signer.vkey,
      '--wait=0',
      ...evidence,
      ...flags,
    ]);
  }

  it('exposes a rewrite or a truncation, and is not replaced by them', () =>
    withTempDir(async (directory) => {
      const saved = join(directory, 'checkpoint');
      const note = honest.signedSnapshot(2).checkpoint;
      writeFileSync(saved, note);
      const failed = await auditIn(directory, rewritten, '--compare', saved);
      expect([failed.exitCode, failed.out]).toEqual([1, expect.stringContaining('Evidence is in')]);
      const short = await auditIn(directory, truncated, '--compare', saved, '--save', saved);
      expect([short.exitCode, short.out]).toEqual([2, expect.stringContaining('truncated')]);
      expect(readFileSync(saved, 'utf8')).toBe(note);

      for (const log of [rewritten, truncated])
        expect((await auditIn(directory, log, '--forget', '--save', saved)).exitCode).not.toBe(0);
      expect(readFileSync(saved, 'utf8')).toBe(note);

      const grown = logOf('login', 'pay 900', 'logout', 'login');
      expect(await auditIn(directory, grown, '--forget', '--compare', saved, '--save', saved)).toMatchObject({
        exitCode: 0,
        err: expect.stringContaining('It replaces the earlier one') as string,
      });
      expect(readFileSync(saved, 'utf8')).toBe(grown.signedSnapshot(3).checkpoint);
    }));

  it.each(['', '\n\n'])('may end with %j, as tools and editors save it', (end) =>
    withTempDir(async (directory) => {
      const saved = join(directory, 'checkpoint');
      writeFileSync(saved, honest.signedSnapshot(2).checkpoint.trimEnd() + end);
      expect((await auditIn(directory, honest, '--compare', saved)).exitCode).toBe(0);
      expect((await auditIn(directory, rewritten, '--forget', '--compare', saved)).exitCode).toBe(1);
    }),
  );

  it('may be the head of a saved proof, but no other file', () =>
    withTempDir(async (directory) => {
      const saved = join(directory, 'proof');
      writeFileSync(saved, formatLine({ format: PROOF_FORMAT, head: honest.signedSnapshot(2) }));
      expect((await auditIn(directory, rewritten, '--compare', saved)).exitCode).toBe(1);
      writeFileSync(saved, '');
      expect((await auditIn(directory, honest, '--compare', saved)).exitCode).toBe(2);
    }));
});
