import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { ForgedHyperTree, forgeries } from '../../../testutils/adversarial/forgeries/forged-hyper-tree.ts';
import { withTime, forgedLog } from '../../../testutils/adversarial/forgeries/forged-log.ts';
import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { seededRandom } from '../../../testutils/fixtures/random.ts';
import {
  keyOfSeed,
  NATIVE,
  signedLog,
  witness,
  type SignedLog,
} from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { referenceHistory, referenceLeaf } from '../../../testutils/reference/history.ts';
import { archiveFiles } from '../../../src/server/archive/open-archive.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { type Files } from '../../../src/server/storage/archive-files.ts';
import { verifyEvidence } from '../../../src/core/verify/evidence/verify.ts';
import { concat, encodeBase64, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { sign } from '../../../src/core/crypto/ed25519-node.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { openCheckpoint } from '../../../src/core/crypto/checkpoint.ts';
import { parsePolicy } from '../../../src/core/crypto/policy.ts';
import { addSignatures, formatNote } from '../../../src/core/crypto/note.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { unknown, type HeadComparison } from '../../../src/server/replay/stored-head.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';
import { audit, type Audit, type AuditOptions } from './audit.ts';
import { formatReport } from './html-report.ts';
import { erasureOf, retention } from '../../../testutils/fixtures/replay-inputs.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';

const random = seededRandom(7);
const batches = (...sizes: readonly number[]): Uint8Array[][] =>
  sizes.map((size) => Array.from({ length: size }, () => random.bytes(32)));
const content = batches(3, 250, 5, 30, 1, 220, 6, 17);
const log = signedLog(content);
const { trust } = log;

function auditFiles(files: Files, options: Partial<AuditOptions> = {}): Promise<Audit> {
  const now = (): number => 1_800_000_000_000;
  return audit({
    files,
    trust: trustKey(trust.log),
    hash,
    others: [],
    now,
    onProgress: () => undefined,
    ...options,
  });
}

const auditLog = (of: SignedLog, options: Partial<AuditOptions> = {}): Promise<Audit> =>
  auditFiles(filesOfLog(of), options);

/** The messages of all checks that did not pass. */
const complaints = ({ checks }: Audit): string[] =>
  checks.flatMap(({ status, message, code = '' }) => (status === 'verified' ? [] : [`${message} ${code}`]));

function isConvicted({ checks }: Audit): boolean {
  const evidence = checks.flatMap((check) => check.evidence ?? []);
  return evidence.length > 0 && evidence.every((one) => verifyEvidence(one, trust, NATIVE).conclusive);
}

describe('an audit', () => {
  it('verifies an honest log', async () => {
    const audited = await auditLog(log);
    expect(complaints(audited)).toEqual([]);
    expect(audited).toMatchObject({ status: 'verified', size: 532 });
  });

  it('proves an invalid hyper tree at any position', async () => {
    const { omission, version, ghost, extra } = forgeries;
    for (const forgery of [omission(0), version(253), ghost(3), extra(288)]) {
      const audited = await auditLog(signedLog(content.slice(0, 5), { tree: new ForgedHyperTree(forgery) }));
      expect(audited.status).toBe('failed');
      expect(isConvicted(audited)).toBe(true);
    }
  });

  it('remembers the checkpoint of an audit that could not read the headers', () =>
    withTempDir(async (statePath) => {
      const [first, second, other] = batches(2, 3, 4);
      const before = signedLog([first!]);
      const seen = signedLog([first!, second!]);
      expect((await auditLog(before, { statePath })).status).toBe('verified');
      const files = filesOfLog(seen);
      const get: Files['get'] = (path, ...rest) =>
        path.startsWith('private/') ? Promise.resolve(undefined) : files.get(path, ...rest);
      expect((await auditFiles({ ...files, get }, { statePath })).status).toBe('incomplete');
      expect(complaints(await auditLog(before, { statePath }))[0]).toContain('head-rollback');
      expect(isConvicted(await auditLog(signedLog([first!, other!]), { statePath }))).toBe(true);
      expect(await auditLog(seen, { statePath })).toMatchObject({ status: 'verified', since: { size: 2 } });
    }));

  it('proves a decreasing timestamp', async () => {
    const back = forgedLog(log, (entry, version) => (version < 289 ? entry : withTime(entry, 1)));
    const audited = await auditLog(back);
    expect(complaints(audited)[0]).toContain('time-backwards');
    expect(isConvicted(audited)).toBe(true);
  });

  it.each([
    { isArchive: true, status: 'failed' },
    { isArchive: false, status: 'incomplete' },
  ])('is $status if an erased payload is served (archive: $isArchive)', async ({ isArchive, status }) => {
    const all = [payloadRequest(['private']), erasureOf(0)];
    const early = filesOfLog(signedLog(all.slice(0, 1)));
    const late = filesOfLog(signedLog(all));
    expect(await auditFiles(late, { isArchive })).toMatchObject({ status: 'verified' });
    const get = (path: string) => (path === 'private/payloads/000/0' ? early : late).get(path);
    expect(await auditFiles({ ...late, get }, { isArchive })).toMatchObject({ status });
  });

  describe('of a payload that is erased after the checkpoint', () => {
    const held = [payloadRequest(['private']), retention({ hold: true })];
    const later = signedLog([...held, retention(), erasureOf(0)]);
    /** Serves these checkpoints in turn, and then repeats the last. */
    function serving(...notes: string[]): Files {
      const files = filesOfLog(later);
      const next = () => ({ bytes: encodeUtf8(notes.length > 1 ? notes.shift()! : notes[0]!) });
      return { ...files, get: (path) => (path === 'checkpoint' ? Promise.resolve(next()) : files.get(path)) };
    }
    const before = later.signedSnapshot(1).checkpoint;
    const after = later.signedSnapshot(3).checkpoint;

    it('saves the later checkpoint, so that the log cannot discard the erasure', () =>
      withTempDir(async (statePath) => {
        const audited = await auditFiles(serving(before, after), { statePath });
        expect(audited).toMatchObject({ status: 'verified', size: 4, note: after, payloads: { erased: 1 } });
        expect(complaints(await auditLog(signedLog(held), { statePath }))[0]).toContain('head-rollback');
      }));

    it('is incomplete if the later checkpoint is withdrawn', async () => {
      expect(complaints(await auditFiles(serving(before, after, before)))).toEqual([
        expect.stringContaining('erasure after the audited checkpoint'),
      ]);
    });

    it('requires the quorum on the later checkpoint', async () => {
      const cosigner = witness(5);
      const policy = parsePolicy(`witness w ${cosigner.vkey}\nquorum w\n`);
      const cosigned = addSignatures(before, cosigner.cosign(openCheckpoint(before, trust.log), 1));
      const audited = await auditFiles(serving(cosigned, after), { trust: trustKey(trust.log, policy) });
      expect(complaints(audited)[0]).toContain('cosignatures-missing');
      expect(audited.size).toBe(4);
    });
  });

  /** Serves the log with one file modified, or missing if `at` is undefined. */
  function damaged(of: SignedLog, path: string, at?: number): Files {
    const files = filesOfLog(of);
    async function get(wanted: string) {
      const file = await files.get(wanted);
      if (!file || wanted !== path) return file;
      return at === undefined ? undefined : { ...file, bytes: file.bytes.with(at, file.bytes[at]! ^ 1) };
    }
    return { ...files, get };
  }

  it('names a file that was changed, and one that is missing', async () => {
    const complaint = async (path: string, at?: number) =>
      complaints(await auditFiles(damaged(log, path, at)))[0];
    expect(await complaint('checkpoint', 30)).toContain('checkpoint of log');
    for (const path of ['tile/entries/001', 'tile/0/001', 'tile/1/000.p/2'])
      expect(await complaint(path, 60)).toContain(`${path} of log is corrupt`);
    for (const path of ['tile/entries/001', 'tile/0/001'])
      expect(await complaint(path)).toContain(`${path} of log is missing`);
  });

  const events = Array.from({ length: 300 }, (_, at) => encodeUtf8(`event ${at}`));
  const stored = signedLog([payloadRequest(events), erasureOf(7)]);

  it('verifies payloads against their entries', async () => {
    expect((await auditLog(stored)).payloads).toEqual({ present: 299, erased: 1, expired: 0, withheld: 0 });
    for (const path of ['private/headers/001/0', 'private/payloads/001/0']) {
      expect(complaints(await auditFiles(damaged(stored, path, 25)))[0]).toContain(
        `${path} of log is corrupt`,
      );
      const result = await auditFiles(damaged(stored, path));
      expect(result.status).toBe('incomplete');
      expect(complaints(result)[0]).toContain(
        path.includes('payloads') ? 'payload-withheld' : `${path} of log is missing`,
      );
    }
  });

  it('names a damaged object of an archive', async () => {
    const store = memoryObjectStore();
    await publishLog(store, stored, { segmentLength: 256 });
    for (const [name, bytes] of new Map(store.content)) {
      if (name.startsWith('checkpoints/')) continue;
      store.content.set(name, bytes.with(10, bytes[10]! ^ 1));
      expect(complaints(await auditFiles(archiveFiles(store))).join()).toContain(name);
      store.content.set(name, bytes);
    }
  });

  it('says that a purge is pending', async () => {
    const store = memoryObjectStore();
    for (const one of [signedLog([payloadRequest(events)]), stored])
      await publishLog(store, one, { segmentLength: 256 });
    const audited = await auditFiles(archiveFiles(store), { isArchive: true });
    expect(audited).toMatchObject({ status: 'verified', payloads: { erased: 1 } });
    expect(audited.caveats).toContainEqual({ code: 'pending-deletions', from: 300 });
  });

  it('keeps its trees in a temporary directory without recording the audit', () =>
    withTempDir(async (path) => {
      expect(await auditLog(log, { temporaryPath: () => Promise.resolve(path) })).toMatchObject({
        status: 'verified',
      });
      expect(readdirSync(path)).toEqual(['replica']);
    }));

  it('resumes from the last audit and detects changes since', () =>
    withTempDir(async (directory) => {
      const statePath = join(directory, 'state');
      const first = signedLog(content.slice(0, 4));
      expect((await auditLog(first, { statePath })).since).toBeUndefined();
      expect(await auditLog(log, { statePath })).toMatchObject({ status: 'verified', since: { size: 288 } });
      const again = await auditLog(log, { statePath });
      expect(again).toMatchObject({ status: 'verified', since: { size: 532 } });

      expect(complaints(await auditLog(first, { statePath }))[0]).toContain('Events are missing');
      for (const sizes of [[532], [540]]) {
        const changed = await auditLog(signedLog(batches(...sizes)), { statePath });
        expect(complaints(changed)[0]).toContain('consistency-mismatch');
        expect(isConvicted(changed)).toBe(true);
      }
      // A failed audit is not saved.
      expect((await auditLog(log, { statePath })).status).toBe('verified');
    }));

  it('reports once that a recovery has lost audited events', () =>
    withTempDir(async (statePath) => {
      const [kept, lost, added] = batches(2, 2, 3);
      const before = signedLog([kept!, lost!]);
      const after = signedLog([kept!, added!], { origin: 'example.org/next', seed: 2 });
      const cut = {
        verifier: trust.log,
        size: 2,
        root: before.snapshots[0]!.historyDigest,
        isRevoked: false,
      };
      const options = { statePath, trust: { ...trustKey(after.trust.log), past: [cut] } };
      expect(complaints(await auditLog(before, { statePath }))).toEqual([]);
      expect(complaints(await auditLog(after, options))).toEqual([
        expect.stringMatching(/were lost in a recovery.* history-lost$/),
      ]);
      expect(complaints(await auditLog(after, options))).toEqual([]);
    }));

  it('fails if the stored head conflicts with the log', async () => {
    const error = new QedError('consistency-mismatch', 'the roots differ');
    const comparison: HeadComparison = { relation: 'conflicting', error, evidence: undefined };
    const heads = { size: 3, compare: () => Promise.resolve(comparison), advance: () => Promise.resolve() };
    const audited = await auditLog(signedLog(content.slice(0, 1)), { heads });
    expect(audited.status).toBe('failed');
    expect(complaints(audited)[0]).toMatch(/roots differ.* consistency-mismatch$/);
  });

  it('rejects a wiped log', () =>
    withTempDir(async (statePath) => {
      const note = signText(`example.org/log\n0\n${encodeBase64(hash.digest(new Uint8Array(0)))}\n`);
      const wiped = memoryObjectStore(new Map([['checkpoint', encodeUtf8(note)]]));
      const options = { publicOnly: true } as const;
      expect(await auditFiles(wiped, options)).toMatchObject({ status: 'verified', size: 0 });
      expect((await auditLog(log, { ...options, statePath })).status).toBe('verified');
      const others = [{ files: filesOfLog(log), isCompared: true, publishes: false }];
      for (const [more, status] of [
        [{ statePath }, 'incomplete'],
        [{ others }, 'incomplete'],
      ] as const) {
        const audited = await auditFiles(wiped, { ...options, ...more });
        expect(audited.status).toBe(status);
        expect(complaints(audited)[0]).toContain('head-rollback');
      }
    }));

  it('does not list a comparison with its own checkpoints as verified', async () => {
    const files = filesOfLog(log);
    const audited = await auditFiles(files, { others: [{ files, isCompared: false, publishes: false }] });
    expect(audited).toMatchObject({ status: 'verified' });
    expect(audited.checks.filter(({ name }) => name === 'compare')).toEqual([]);
  });

  it('compares external checkpoints', async () => {
    const fork = signedLog([...content.slice(0, 3), ...batches(40)]);
    const longer = signedLog([...content, ...batches(9)]);
    const other = (of: SignedLog) => ({ files: filesOfLog(of), isCompared: true, publishes: false });
    expect((await auditLog(longer, { others: [other(log), other(longer)] })).status).toBe('verified');
    const truncated = await auditLog(log, { others: [other(longer)] });
    expect(truncated).toMatchObject({ status: 'incomplete' });
    expect(complaints(truncated)[0]).toContain('head-rollback');
    let served = filesOfLog(log);
    const lagging: Files = { ...served, get: (path) => served.get(path) };
    const sleep = (): Promise<void> => Promise.resolve(void (served = filesOfLog(longer)));
    expect(await auditFiles(lagging, { others: [other(longer)], waitMs: 1, sleep })).toMatchObject({
      status: 'verified',
      size: 541,
    });
    for (const pair of [
      [log, fork],
      [fork, log],
    ] as const) {
      const audited = await auditLog(pair[0], { others: [other(pair[1])] });
      expect(complaints(audited)).toEqual([expect.stringContaining('consistency-mismatch')]);
      expect(audited.caveats[0]).toEqual({
        code: 'skipped-checks',
        checks: expect.arrayContaining(['entries', 'map']) as unknown,
      });
      expect(isConvicted(audited)).toBe(true);
    }
    const silent: Files = {
      ...filesOfLog(log),
      get: () => Promise.reject(new QedError('unreachable', 'it is down')),
    };
    const audited = await auditLog(log, {
      others: [{ files: silent, isCompared: true, publishes: true }],
    });
    expect(audited.status).toBe('incomplete');
  });

  it('compares every snapshot that was published', async () => {
    const publisher = (of: SignedLog): Files => ({
      ...filesOfLog(of),
      get(path) {
        if (!path.startsWith('snapshots')) return Promise.resolve(undefined);
        const from = Number(/^snapshots\?from=(\d+)/.exec(path)![1]);
        const versions = of.snapshots.map(({ version }) => version).filter((version) => version >= from);
        const snapshots = versions.slice(0, 3).map(of.signedSnapshot);
        return Promise.resolve({ bytes: encodeUtf8(JSON.stringify({ snapshots })) });
      },
    });
    const others = (of: SignedLog) => [{ files: publisher(of), isCompared: false, publishes: true }];
    const texts = (await auditLog(log, { others: others(log) })).checks.map(({ message }) => message);
    expect(texts.at(-1)).toBe('The audited history includes 8 snapshots listed by log.');
    const fork = signedLog([...content.slice(0, 5), ...batches(4)]);
    expect(isConvicted(await auditLog(log, { others: others(fork) }))).toBe(true);
    // An unsigned list from another source says nothing about the audited log.
    const unsigned = signedLog(content, { seed: 2 });
    expect((await auditLog(log, { others: others(unsigned) })).status).toBe('incomplete');
  });

  it('rejects a tiled log of another implementation', async () => {
    const entries = Array.from({ length: 300 }, (_, at) => encodeUtf8(`leaf ${'x'.repeat(at % 40)} ${at}`));
    const reference = referenceHistory((version) => entries[Number(version)]!);
    const bundle = (from: number, to: number): Uint8Array =>
      concat(...entries.slice(from, to).map((entry) => concat(Uint8Array.of(0, entry.length), entry)));
    const leaves = (from: number, to: number): Uint8Array =>
      concat(...entries.slice(from, to).map(referenceLeaf));
    const text = `example.org/log\n300\n${encodeBase64(reference.mth(0n, 300n))}\nanother line\n`;
    const files = memoryObjectStore(
      new Map([
        ['checkpoint', encodeUtf8(signText(text))],
        ['tile/entries/000', bundle(0, 256)],
        ['tile/entries/001.p/44', bundle(256, 300)],
        ['tile/0/000', leaves(0, 256)],
        ['tile/0/001.p/44', leaves(256, 300)],
        ['tile/1/000.p/1', reference.mth(0n, 256n)],
      ]),
    );
    expect(complaints(await auditFiles(files))[0]).toContain('note-malformed');
    // Entries of another length must not switch off the map check.
    files.content.set('checkpoint', encodeUtf8(signText(text.replace('another line\n', ''))));
    expect(complaints(await auditFiles(files, { publicOnly: true }))[0]).toContain('archive-damaged');
  });

  it('reports a time that is beyond the range of dates', async () => {
    const late = forgedLog(signedLog(batches(1)), (entry) => withTime(entry, Number.MAX_SAFE_INTEGER));
    const page = formatReport(await auditLog(late), { by: '', software: '', command: '', evidencePaths: [] });
    expect(page).toContain(`Unix time ${Number.MAX_SAFE_INTEGER} ms`);
  });

  it('escapes untrusted text in the HTML report', async () => {
    const audited = await auditFiles({ ...filesOfLog(log), name: '<script>alert(1)</script>' });
    const page = formatReport(audited, {
      by: 'a "b" <c>',
      software: 'qed',
      command: 'x && y',
      evidencePaths: [],
    });
    expect(page).not.toMatch(/<script|<c>/);
    expect(page).toContain('&lt;script&gt;');
    expect(page).toContain('532 entries');
    expect(page).toContain('see --compare');
    expect(page).not.toMatch(/https?:|url\(|undefined|NaN/);
  });
});

/** Signs any text with the key of the log. */
function signText(text: string): string {
  return formatNote(text, [{ ...trust.log, signature: sign(keyOfSeed(1), encodeUtf8(text)) }]);
}

it('fails on a checkpoint of another key, unless it is only compared', async () => {
  const [own, other] = [1, 2].map((seed) => filesOfLog(signedLog(content.slice(0, 1), { seed })));
  expect(complaints(await auditFiles(other!))[0]).toContain('note-unsigned');
  const others = [{ files: other!, isCompared: true, publishes: false }];
  expect((await auditFiles(own!, { others })).status).toBe('incomplete');
});

describe('an audit that cannot make a comparison', () => {
  const small = signedLog(content.slice(0, 1));

  it('does not take an unreadable state for a first audit', () =>
    withTempDir(async (statePath) => {
      mkdirSync(join(statePath, 'audited.json'));
      const audited = await auditLog(small, { statePath });
      expect(audited.status).toBe('incomplete');
      expect(complaints(audited)[0]).toMatch(/^cannot read .*audited.json.* store-failed$/);
    }));

  it('names a source that has no checkpoint', async () => {
    const others = [{ files: memoryObjectStore(), isCompared: true, publishes: false }];
    const audited = await auditLog(small, { others });
    expect([audited.status, complaints(audited)]).toEqual([
      'incomplete',
      ['checkpoint of memory: not found unreachable'],
    ]);
  });

  const auditAfter = (size: number, comparison: HeadComparison, isArchive: boolean) => {
    const heads = { size, compare: () => Promise.resolve(comparison), advance: () => Promise.resolve() };
    return auditLog(small, { heads, isArchive });
  };

  it('is incomplete if the stored head ends among lost versions', async () => {
    const audited = await auditAfter(3, unknown('gap', 0), true);
    expect(audited.status).toBe('incomplete');
    expect(complaints(audited)[0]).toMatch(/ends among lost versions.* block-damaged$/);
  });

  it('is incomplete if a server is behind the stored head, which an archive may be', async () => {
    expect((await auditAfter(4, unknown('lag', 2), true)).status).toBe('verified');
    const audited = await auditAfter(4, unknown('lag', 2), false);
    expect(audited.status).toBe('incomplete');
    expect(complaints(audited)[0]).toMatch(/has 4 entries, but this server has 3.* head-rollback$/);
  });
});
