import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { filesOfLog } from '../../../testutils/fakes/memory-files.ts';
import { memoryObjectStore } from '../../../testutils/fakes/memory-object-store.ts';
import { publishLog } from '../../../testutils/fixtures/publish-log.ts';
import { payloadRequest } from '../../../testutils/fixtures/records.ts';
import { erasureOf, retention } from '../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { archiveFiles } from '../../../src/server/archive/open-archive.ts';
import { DamageError } from '../../../src/server/storage/sealed/damage.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { AUDIT_ENTRIES } from '../../../src/server/replay/audit-replica.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { describeCaveat } from '../../../src/client/display/describe-caveat.ts';
import { type Files } from '../../../src/server/storage/archive-files.ts';
import { trustKey } from '../../../src/core/verify/trust.ts';
import { openReplayer } from '../pass.ts';
import { audit, type Audit, type AuditOptions } from './audit.ts';

const events = (name: string, length: number) =>
  payloadRequest(Array.from({ length }, (_, at) => `${name} ${at}`));
const start = [events('a', 600), erasureOf(0), events('b', 423)];
const requests = [...start, events('c', 100), retention({ hold: true })];
/** The log when the audit is interrupted, with four bundles, and when it is repeated. */
const early = filesOfLog(signedLog(start));
const late = filesOfLog(signedLog(requests));
const trust = trustKey(signedLog([events('a', 1)]).trust.log);

const auditFiles = (files: Files, options: Partial<AuditOptions> = {}): Promise<Audit> =>
  audit({ files, trust, hash, others: [], now: () => 1_800_000_000_000, onProgress() {}, ...options });

/** Ends an audit without a verdict, once it shows its first progress. */
async function interrupt(files: Files, options: Partial<AuditOptions>): Promise<void> {
  function onProgress(): never {
    throw new Error('killed');
  }
  await expect(auditFiles(files, { ...options, onProgress })).rejects.toThrow('killed');
}

/** Serves one file from `other`, or not at all. */
const replacing = (files: Files, replaced: string, other?: Files): Files => ({
  ...files,
  get: async (path) => (path === replaced ? other : files)?.get(path),
});
const PAYLOADS = 'private/payloads/001/0';

describe('an interrupted audit', () => {
  it.each([{}, { skipsPayloads: true }, { publicOnly: true }])(
    'continues, and reports the whole: %j',
    (scope) =>
      withTempDir(async (statePath) => {
        await interrupt(early, { ...scope, statePath, now: () => 1_799_999_000_000 });
        const paths: string[] = [];
        const get: Files['get'] = (path) => (paths.push(path), late.get(path));
        const resumed = await auditFiles({ ...late, get }, { ...scope, statePath });
        expect(paths.filter((path) => path.includes('entries/001'))).toEqual([]);
        const { payloads, changes, firstTime } = await auditFiles(late, scope);
        expect(resumed).toMatchObject({ status: 'verified', payloads, changes, firstTime });
        expect(resumed.verdictLimits?.map(describeCaveat)).toEqual([
          expect.stringMatching(/first 1,024 entries.* 2027-01-15 07:43 UTC/),
        ]);
        const next = await auditFiles(late, { ...scope, statePath });
        expect(next).toMatchObject({ status: 'verified', changes, since: { size: 1_125 } });
        expect(next.verdictLimits?.map(describeCaveat)).toEqual([
          expect.stringContaining('because of --state-dir'),
        ]);
      }),
  );

  it('still requires that the payloads of its erasures are gone', () =>
    withTempDir(async (statePath) => {
      const unerased = filesOfLog(signedLog(start.slice(0, 1)));
      const files = replacing(early, 'private/payloads/000/0', unerased);
      await interrupt(files, { statePath, isArchive: true });
      expect((await auditFiles(files, { statePath, isArchive: true })).status).toBe('failed');
    }));

  it('says that its counts may lack an erasure between the runs', () =>
    withTempDir(async (statePath) => {
      await interrupt(early, { statePath });
      const erased = filesOfLog(signedLog([...start, erasureOf(300)]));
      const messageOf = ({ checks }: Audit) => checks.find(({ name }) => name === 'payloads')?.message;
      expect(messageOf(await auditFiles(erased, { statePath }))).toContain('erased during the audit');
      expect(messageOf(await auditFiles(erased))).toBe('1021 present, 2 erased, 0 expired, 0 withheld.');
    }));

  it('asks again for a payload that was withheld', () =>
    withTempDir(async (statePath) => {
      await interrupt(replacing(early, PAYLOADS), { statePath });
      expect((await auditFiles(replacing(late, PAYLOADS), { statePath })).status).toBe('incomplete');
      expect((await auditFiles(late, { statePath })).status).toBe('verified');
    }));

  it('finds a damaged object again, even if all its payloads were readable', async () => {
    const store = memoryObjectStore();
    await publishLog(store, signedLog([events('a', 600)]), { segmentLength: 256 });
    const files = archiveFiles(store);
    let onFirstBundle = () => {};
    const damaged: typeof files = {
      ...files,
      readers(onDamage) {
        onFirstBundle = () =>
          onDamage?.(new DamageError({ name: 'object', kind: 'payloads', first: 0, end: 256 }, 'corrupt'));
        return files.readers();
      },
      get(path) {
        if (path === 'tile/entries/000') onFirstBundle();
        return files.get(path);
      },
    };
    await withTempDir(async (statePath) => {
      await interrupt(damaged, { statePath });
      expect((await auditFiles(damaged, { statePath })).checks).toContainEqual(
        expect.objectContaining({ code: 'block-damaged' }),
      );
    });
  });

  it.each([
    ['another copy', { ...early, name: 'other' }, {}],
    ['no payloads', early, { skipsPayloads: true }],
  ])('does not count if it has read %s', (_, files, scope) =>
    withTempDir(async (statePath) => {
      await interrupt(files, { ...scope, statePath });
      const audited = await auditFiles(replacing(late, PAYLOADS), { statePath });
      expect(audited).toMatchObject({ status: 'incomplete', payloads: { withheld: 256 } });
    }),
  );

  it('lists each change once if a public audit has passed in between', () =>
    withTempDir(async (statePath) => {
      await interrupt(early, { statePath });
      await auditFiles(late, { statePath, publicOnly: true });
      const { changes } = await auditFiles(late, { statePath });
      expect(changes?.events.map(({ version }) => version)).toEqual([600, 1_124]);
    }));

  it.each([
    ['withdrawn', []],
    ['replaced', [events('d', 1)]],
  ])('does not accept a later erasure that is then %s', (_, instead) =>
    withTempDir(async (statePath) => {
      const erased = filesOfLog(signedLog([...start, erasureOf(300)]));
      let checkpoints = 0;
      const get: Files['get'] = (path) =>
        (path === 'checkpoint' && checkpoints++ === 0 ? early : erased).get(path);
      await interrupt({ ...erased, get }, { statePath });
      const files = replacing(filesOfLog(signedLog([...start, ...instead])), PAYLOADS);
      expect(await auditFiles(files, { statePath })).toMatchObject({
        status: 'incomplete',
        payloads: { withheld: 256 },
      });
    }),
  );
});

describe('the audit after one that stopped in its second segment', () => {
  const batches = Array.from({ length: AUDIT_ENTRIES / 1_024 + 2 }, (_, at) => events(`${at}`, 1_024));
  const log = signedLog(batches);
  const files = filesOfLog(log);
  const lastBundle = `tile/entries/0${4 * batches.length - 2}`;
  const publicOnly = true;

  it('detects a rollback of entries that were not yet read', () =>
    withTempDir(async (statePath) => {
      await interrupt(files, { statePath, publicOnly });
      const { checks } = await auditFiles(filesOfLog(log, batches.length - 1), { statePath, publicOnly });
      expect(checks.at(-1)).toMatchObject({ status: 'incomplete', code: 'head-rollback' });
    }));

  it.each([
    { code: 'unreachable', isContinued: true },
    { code: 'archive-damaged', isContinued: false },
  ] as const)('continues after $code: $isContinued', ({ code, isContinued }) =>
    withTempDir(async (statePath) => {
      const get: Files['get'] = (path) =>
        path === lastBundle ? Promise.reject(new QedError(code, 'cannot read it')) : files.get(path);
      expect((await auditFiles({ ...files, get }, { statePath, publicOnly })).status).not.toBe('verified');
      const { status } = await auditFiles(replacing(files, 'tile/entries/001'), { statePath, publicOnly });
      expect(status === 'verified').toBe(isContinued);
    }),
  );
});

it('reads everything again after an audit that failed at its end', () =>
  withTempDir(async (statePath) => {
    const unerased = replacing(early, 'private/payloads/000/0', filesOfLog(signedLog(start.slice(0, 1))));
    expect((await auditFiles(unerased, { statePath, isArchive: true })).status).toBe('failed');
    expect((await auditFiles(replacing(early, PAYLOADS), { statePath })).status).toBe('incomplete');
  }));

it('leaves the state directory of a running audit alone', () =>
  withTempDir(async (statePath) => {
    const running = await openReplayer({ trust, hash, statePath, now: Date.now });
    const { status, checks } = await auditFiles(early, { statePath }).finally(running.close);
    expect([status, checks.at(-1)?.code]).toEqual(['incomplete', 'store-locked']);
    expect([...readdirSync(statePath), ...readdirSync(join(statePath, 'replica'))]).toEqual([
      'replica',
      'full',
    ]);
  }));
