// No command succeeds on an archive that is known to lack entries, or forgets that it does.
import { cp, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createArchiver } from '../../src/archive/archiver.ts';
import { openDirectory } from '../../src/archive/directory.ts';
import { buildMirror } from '../../src/archive/mirror-server.ts';
import { recordSuccessorAfterLoss } from '../../src/features/closing/create-successor.ts';
import { openCheckpoint } from '../../src/crypto/checkpoint.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { formatPrivateKey } from '../../src/crypto/keys.ts';
import { createLogSigner, signSuccession } from '../../src/crypto/signer.ts';
import { filesOfLog } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { closing, erasureOf, retention, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { keyOfSeed, signedLog, type BatchInput } from '../../testutils/fixtures/signed-log.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { addArchive } from '../archive.ts';
import { addAudit } from '../audit.ts';
import { addSuccessor } from '../successor.ts';

const BATCHES = [secret, payloadRequest(['private']), payloadRequest(['kept']), erasureOf(1)];
const { signer, trust } = signedLog(BATCHES);
const noteOf = (batches: readonly BatchInput[], key = {}) =>
  signedLog(batches, key).signedSnapshot(batches.length - 1).checkpoint;
const [OK, FAILED, INCOMPLETE] = [{ exitCode: 0 }, { exitCode: 1 }, { exitCode: 2 }];

function fixture(path: string) {
  const at = (name: string): string => join(path, name);
  return {
    at,
    /** Archives the first `size` batches. */
    archive: async (name: string, size: number, batches: readonly BatchInput[] = BATCHES) => {
      const source = filesOfLog(signedLog(batches.slice(0, size)));
      const files = openDirectory(at(name));
      await createArchiver({ source, files, log: trust.log, hash, now: () => 0 }).advance();
    },
    end: (name: string) =>
      recordSuccessorAfterLoss({
        files: openDirectory(at(name)),
        old: trust.log,
        oldKeys: [keyOfSeed(1)],
        successor: createLogSigner('example.org/new', keyOfSeed(2)).verifier,
      }),
    qed: async (line: string): Promise<object> => {
      const { out, err, exitCode } = await runCommand(
        (main, given) => {
          const context = { ...given, network: { sleep: () => Promise.resolve() } };
          return [addArchive, addAudit, addSuccessor].reduce((argv, add) => add(argv, context), main);
        },
        [...line.split(' ').map((word) => word.replace('~', path)), '--vkey', signer.vkey, '--json'],
      );
      return { exitCode, ...(JSON.parse(out || err) as object) };
    },
  };
}

const withArchives = (work: (tools: ReturnType<typeof fixture>) => Promise<void>) =>
  withTempDir((path) => work(fixture(path)));

it.each([
  ['a larger checkpoint', noteOf(BATCHES)],
  ['a larger checkpoint of an unknown key', noteOf(BATCHES, { seed: 5 })],
  ['corrupt content', ''],
])('keeps next with %s when the source lags', (_name, note) =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 2);
    await archive('lagging', 3);
    await writeFile(at('a/next'), note);
    const synced = await qed('archive sync --from ~/lagging --to ~/a');
    expect(await readFile(at('a/next'), 'utf8')).toBe(note);
    expect(synced).toMatchObject({ ...INCOMPLETE, size: 3 });
    for (const line of [
      'archive restore --from ~/a -p ~/data',
      'archive backup verify --from ~/a',
      'archive sync --from ~/a --to ~/copy',
      'archive backup create --source ~/a --to ~/backup',
    ])
      expect({ line, ...(await qed(line)) }).toMatchObject({ line, ...INCOMPLETE });
    await archive('whole', 4);
    expect(await qed('archive sync --from ~/whole --to ~/a --repair')).toMatchObject(OK);
    expect(await qed('archive backup verify --from ~/a')).toMatchObject(OK);
  }),
);

async function writeKeys(at: (name: string) => string): Promise<void> {
  await writeFile(at('old.pem'), formatPrivateKey(keyOfSeed(1)), { mode: 0o600 });
  await writeFile(at('new.pem'), formatPrivateKey(keyOfSeed(2)), { mode: 0o600 });
}

it('copies the record that the log has signed more', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 3);
    expect(await qed('archive sync --from ~/a --to ~/copy')).toMatchObject(OK);
    await writeFile(at('a/next'), noteOf(BATCHES));
    expect(await qed('archive sync --from ~/a --to ~/copy')).toMatchObject(INCOMPLETE);
    expect(await qed('archive restore --from ~/copy -p ~/data')).toMatchObject({ ...INCOMPLETE, missing: 1 });
  }));

it.each([3, 4, 5])('does not replace a pending checkpoint with a fork of size %i', (size) =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 2);
    await archive('a', 4);
    await writeFile(at('a/checkpoint'), noteOf(BATCHES.slice(0, 2)));
    const others = ['x', 'y', 'z'].map((text) => payloadRequest([text]));
    await archive('fork', size, [...BATCHES.slice(0, 2), ...others]);
    expect(await qed('archive sync --from ~/fork --to ~/a')).toMatchObject({
      error: { code: 'consistency-mismatch' },
    });
    expect(await qed('archive restore --from ~/a -p ~/data')).toMatchObject({ ...OK, size: 4 });
  }),
);

it('does not verify a backup if the pending entries are damaged', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 3);
    const unerased = await readFile(at('a/private/payloads/000/0'));
    await archive('a', 4);
    await writeFile(at('a/checkpoint'), noteOf(BATCHES.slice(0, 3)));
    expect(await qed('archive backup verify --from ~/a')).toMatchObject(OK);
    await writeFile(at('a/private/payloads/000/0'), unerased);
    await writeFile(at('a/tile/entries/000.p/4'), 'damaged');
    expect(await qed('archive backup verify --from ~/a')).toMatchObject(INCOMPLETE);
  }));

it('does not bring back a payload that a pending entry has erased when it repairs', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('lagging', 3);
    await archive('a', 3);
    await archive('a', 4);
    await cp(at('lagging/checkpoint'), at('a/checkpoint'));
    await qed('archive sync --from ~/lagging --to ~/a --repair');
    expect(await readFile(at('a/private/payloads/000/0'), 'latin1')).not.toContain('private');
  }));

it.each(['backups/new', 'successor'])('detects a rollback that only %s shows', (path) =>
  withArchives(async ({ at, archive, end, qed }) => {
    await archive('a', 3);
    expect(await qed('archive backup create --name old --source ~/a --to ~/a')).toMatchObject(OK);
    await archive('whole', 4);
    await end('whole');
    await cp(at(path === 'successor' ? 'whole/successor' : 'whole/checkpoint'), at(`a/${path}`));
    const results = [];
    for (const line of [
      'archive restore --from ~/a -p ~/data',
      'archive restore --from ~/a --backup old -p ~/old',
      'archive backup verify --from ~/a',
      'archive backup verify old --from ~/a',
      'archive sync --from ~/a --to ~/copy',
    ])
      results.push({ line, ...(await qed(line)) });
    expect(results).toMatchObject(results.map(({ line }) => ({ line, ...INCOMPLETE })));
  }),
);

it('does not ignore a corrupt backup, which may have shown a rollback', () =>
  withArchives(async ({ at, archive, end, qed }) => {
    await archive('a', 2);
    await mkdir(at('a/backups'));
    await writeFile(at('a/backups/new'), noteOf(BATCHES).slice(0, 100));
    for (const line of [
      'archive restore --from ~/a -p ~/restored',
      'archive backup verify --from ~/a',
      'archive sync --from ~/a --to ~/copy',
    ])
      expect({ line, ...(await qed(line)) }).toMatchObject({ line, ...INCOMPLETE });
    for (const name of ['a', 'copy']) await expect(end(name)).rejects.toThrow('--accept-data-loss');
    expect(await qed('archive backup delete new --from ~/a')).toMatchObject(OK);
    expect(await qed('archive backup verify --from ~/a')).toMatchObject(OK);
  }));

it('reports to a successor the entries that only a backup shows', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 3);
    await archive('whole', 4);
    await cp(at('whole/checkpoint'), at('a/backups/new'));
    await writeKeys(at);
    expect(
      await qed(
        'successor --from ~/a -y ~/new.pem -p ~/new --lost-key ~/old.pem --origin example.org/new --accept-data-loss',
      ),
    ).toMatchObject({ oldSize: 3, missing: 1 });
  }));

it('restores a replaced log at its end, without the payloads that pending entries erase', () =>
  withArchives(async ({ at, archive, qed }) => {
    const batches = [...BATCHES, payloadRequest(['lost'])];
    await archive('a', 3, batches);
    await archive('crashed', 3, batches);
    await archive('crashed', 5, batches);
    // The archiver crashed after the headers of the pending entries, and before their payloads.
    await rm(at('crashed/private/payloads'), { recursive: true });
    for (const name of ['checkpoint', 'private/payloads'])
      await cp(at(`a/${name}`), at(`crashed/${name}`), { recursive: true });
    await writeKeys(at);
    expect(
      await qed(
        'successor --from ~/crashed -y ~/new.pem -p ~/new --lost-key ~/old.pem --origin example.org/new --accept-data-loss',
      ),
    ).toMatchObject({ oldSize: 3, missing: 2 });
    expect(await qed('archive restore --from ~/crashed -p ~/data')).toMatchObject({
      ...INCOMPLETE,
      size: 3,
      missing: 2,
      payloads: { present: 1, erased: 1 },
    });
  }));

it('creates no successor after a loss while the records of a source are unreadable', () =>
  withArchives(async ({ at, archive, end, qed }) => {
    await archive('a', 3);
    await end('a');
    await cp(at('a'), at('b'), { recursive: true });
    await rm(at('b/next'));
    await symlink(at('b/next'), at('b/next'));
    await writeFile(at('new.pem'), formatPrivateKey(keyOfSeed(2)), { mode: 0o600 });
    const successor = () => qed(`successor --from ~/a,${at('b')} -y ~/new.pem -p ~/new --accept-data-loss`);
    expect(await successor()).toMatchObject(INCOMPLETE);
    await rm(at('b/next'));
    await writeFile(at('b/next'), noteOf(BATCHES));
    expect(await successor()).toMatchObject({ missing: 1 });
  }));

it('does not verify a backup without the checkpoint that shows later erasures', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 3);
    await qed('archive backup create --name old --source ~/a --to ~/a');
    for (const name of ['checkpoint', 'next']) await rm(at(`a/${name}`));
    expect(await qed('archive backup verify old --from ~/a')).toMatchObject(INCOMPLETE);
  }));

it('does not omit the end of a log from a longer copy, or accept that of another history', () =>
  withArchives(async ({ at, archive, end, qed }) => {
    await archive('a', 3);
    await end('a');
    await archive('longer', 4);
    await archive('fork', 3, [...BATCHES.slice(0, 2), payloadRequest(['other'])]);
    await cp(at('a/successor'), at('fork/successor'));
    expect([
      await qed('archive sync --from ~/a --to ~/longer'),
      await qed('archive sync --from ~/fork --to ~/copy'),
      await qed('archive restore --from ~/fork -p ~/data'),
    ]).toMatchObject([FAILED, FAILED, FAILED]);
  }));

it('does not succeed with withheld payloads because the source lags', () =>
  withArchives(async ({ archive, qed }) => {
    await archive('lagging', 2);
    await archive('whole', 3);
    expect(await qed('archive sync --from ~/whole --to ~/a --no-events')).toMatchObject(OK);
    expect(await qed('archive sync --from ~/lagging --to ~/a')).toMatchObject(INCOMPLETE);
    expect(await qed('archive sync --from ~/whole --to ~/a')).toMatchObject(OK);
    const behind = await qed('archive sync --from ~/lagging --to ~/a');
    expect(behind).toMatchObject(INCOMPLETE);
    expect(JSON.stringify(behind)).toContain('it lags or was rolled back');
  }));

it('audits the pending checkpoint of a mirror', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 3);
    const mirror = await buildMirror({ files: openDirectory(at('a')), logger: silent });
    try {
      const audit = `audit ${await mirror.listen({ host: '127.0.0.1', port: 0 })} --public-only`;
      expect(await qed(audit)).toMatchObject(OK);
      await writeFile(at('a/next'), noteOf(BATCHES));
      expect(await qed(audit)).toMatchObject(INCOMPLETE);
    } finally {
      await mirror.close();
    }
  }));

it.each([
  { later: [], withheld: 0 },
  { later: [retention({ hold: true })], withheld: 1 },
  { later: [retention({ hold: true }), retention()], withheld: 0 },
])('counts $withheld missing payloads past their expiry as held (%#)', ({ later, withheld }) =>
  withArchives(async ({ at, archive, qed }) => {
    const batches = [retention({ lifetimeMs: 3_600_000 }), payloadRequest(['evidence']), ...later];
    await archive('a', 2, batches);
    await cp(at('a/checkpoint'), at('a/backups/old'));
    await archive('a', batches.length, batches);
    await rm(at('a/private/payloads'), { recursive: true });
    const results = [];
    for (const line of [
      'audit ~/a',
      'archive backup verify --from ~/a',
      'archive backup verify old --from ~/a',
      'archive restore --from ~/a --backup old --accept-fork -p ~/data',
    ])
      results.push({ line, ...(await qed(line)) });
    const expected = { exitCode: 2 * withheld, payloads: { withheld, expired: 1 - withheld } };
    expect(results).toMatchObject(results.map(({ line }) => ({ line, ...expected })));
  }),
);

describe('evidence', () => {
  const FORK = [...BATCHES.slice(0, 2), ...['x', 'y'].map((text) => payloadRequest([text]))];

  async function exitCodes(qed: (line: string) => Promise<object>, lines: readonly string[]) {
    const codes: unknown[] = [];
    for (const line of lines) codes.push(Reflect.get(await qed(line), 'exitCode'));
    return codes;
  }

  it.each([
    ['next', 'corrupt content', 'private text'],
    ['next', 'an unknown key', noteOf(BATCHES, { seed: 5 })],
    ['backups/new', 'an unknown key', noteOf(BATCHES, { seed: 5 })],
    ['successor', 'a later end', undefined],
  ])('in %s with %s reaches a copy, which a whole source completes', (path, _name, content) =>
    withArchives(async ({ at, archive, end, qed }) => {
      await archive('a', 3);
      await archive('lagging', 3);
      await archive('whole', 4);
      await end('whole');
      await mkdir(at('a/backups'));
      await writeFile(at(`a/${path}`), content ?? (await readFile(at('whole/successor'))));
      expect(
        await exitCodes(qed, [
          'archive sync --from ~/a --to ~/copy',
          'archive restore --from ~/copy -p ~/data',
          'archive sync --from ~/lagging --to ~/a',
          'archive backup verify --from ~/a --no-events',
          'archive backup verify --from ~/a --public-only',
        ]),
      ).toEqual([2, 2, 2, 2, 2]);
      expect(await readFile(at('copy/next'), 'utf8')).not.toContain('private');
      const repair = content === 'private text' ? ' --repair' : '';
      expect(await qed(`archive sync --from ~/whole --to ~/copy${repair}`)).toMatchObject(OK);
      expect(await qed('archive backup verify --from ~/copy')).toMatchObject(OK);
    }),
  );

  it.each([
    ['next', 'corrupt content', ''],
    ['next', 'an unknown key', noteOf(BATCHES, { seed: 5 })],
    ['successor', 'a later end', undefined],
  ])('in %s with %s reaches a copy before its entries, at any crash point', (path, _name, content) =>
    withArchives(async ({ at, archive, end, qed }) => {
      await archive('a', 3);
      await archive('whole', 4);
      await end('whole');
      await writeFile(at(`a/${path}`), content ?? (await readFile(at('whole/successor'))));
      for (let crashAt = 0, isDone = false; !isDone; crashAt++) {
        await archive(`copy${crashAt}`, 2);
        const copy = openDirectory(at(`copy${crashAt}`));
        let puts = 0;
        const put: typeof copy.put = (...args) =>
          puts++ < crashAt ? copy.put(...args) : Promise.reject(new Error('killed'));
        const source = openDirectory(at('a'));
        await createArchiver({ source, files: { ...copy, put }, log: trust.log, hash, now: () => 0 })
          .advance()
          .catch(() => undefined);
        isDone = puts <= crashAt;
        expect(await qed(`archive restore --from ~/copy${crashAt} -p ~/data${crashAt}`)).not.toMatchObject({
          ...OK,
          size: 3,
        });
      }
    }),
  );

  it('that is unverified does not replace a pending checkpoint', () =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 3);
      await writeFile(at('a/next'), '');
      await archive('copy', 3);
      await archive('copy', 4);
      await cp(at('a/checkpoint'), at('copy/checkpoint'));
      await qed('archive sync --from ~/a --to ~/copy');
      expect(await qed('archive restore --from ~/copy -p ~/data')).toMatchObject({ ...OK, size: 4 });
    }));

  it('of a rollback cannot be deleted until the archive has caught up', () =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 3);
      await archive('whole', 4);
      await cp(at('whole/checkpoint'), at('a/backups/new'));
      await writeFile(at('a/backups/corrupt'), 'corrupt');
      expect(await qed('archive backup delete new --from ~/a')).toMatchObject({
        error: { code: 'head-rollback' },
      });
      expect(
        await exitCodes(qed, [
          'archive backup delete corrupt --from ~/a',
          'archive sync --from ~/whole --to ~/a',
          'archive backup delete new --from ~/a',
        ]),
      ).toEqual([0, 0, 0]);
    }));

  it.each(['next', 'backups/other'])('of a fork in %s fails, although it is not larger', (path) =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 4);
      await archive('whole', 4);
      await archive('fork', 3, FORK);
      await cp(at('fork/checkpoint'), at(`a/${path}`));
      const lines = [
        'archive restore --from ~/a -p ~/data',
        'archive backup verify --from ~/a',
        'archive sync --from ~/a --to ~/copy',
        'archive sync --from ~/whole --to ~/a',
        ...(path === 'next' ? [] : ['archive backup delete other --from ~/a']),
      ];
      expect(await exitCodes(qed, lines)).toEqual(lines.map(() => 1));
    }),
  );

  it('of a fork in checkpoint fails a backup of the same size', () =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 4);
      await cp(at('a/checkpoint'), at('a/backups/old'));
      await writeFile(at('a/checkpoint'), noteOf(FORK));
      const lines = [
        'archive backup verify old --from ~/a',
        'archive restore --from ~/a --backup old -p ~/data',
      ];
      expect(await exitCodes(qed, lines)).toEqual([1, 1]);
    }));

  it('of entries beyond the end of the log is reported', () =>
    withArchives(async ({ at, archive, end, qed }) => {
      await archive('ended', 3);
      await end('ended');
      await archive('whole', 4);
      await archive('a', 3);
      await archive('a', 4);
      await cp(at('ended/successor'), at('a/successor'));
      await rm(at('a/next'));
      await writeFile(at('new.pem'), formatPrivateKey(keyOfSeed(2)), { mode: 0o600 });
      const successor = await qed('successor --from ~/a -y ~/new.pem -p ~/new --accept-data-loss');
      const codes = await exitCodes(qed, [
        'archive restore --from ~/a -p ~/data',
        'archive backup verify --from ~/a',
        'archive backup verify --from ~/a --public-only',
        'archive sync --from ~/whole --to ~/a',
      ]);
      expect({ ...successor, codes }).toMatchObject({ missing: 1, codes: [2, 2, 2, 1] });
      const copied = await exitCodes(qed, ['archive sync --from ~/a --to ~/copy', 'audit ~/copy']);
      expect(copied).toEqual([1, 2]);
    }));

  it.each([
    'archive sync --from ~/a --to ~/copy',
    'archive sync --from ~/intact --to ~/a',
    'archive backup verify --from ~/a',
    'archive backup verify old --from ~/a',
    'archive restore --from ~/a -p ~/data',
    'archive restore --from ~/a --backup old -p ~/data',
    'successor --from ~/a -y ~/new.pem -p ~/new',
  ])('of a note that replaces the closing fails %s', (line) =>
    withArchives(async ({ at, archive, qed }) => {
      const closed = [...BATCHES, closing];
      // This source has no successor file.
      await expect(archive('a', 5, closed)).rejects.toThrow('the log is closed');
      await cp(at('a'), at('intact'), { recursive: true });
      await mkdir(at('a/backups'));
      await writeFile(at('a/backups/old'), noteOf(BATCHES));
      await writeKeys(at);
      const note = signSuccession(keyOfSeed(1), {
        successor: createLogSigner('example.org/new', keyOfSeed(2)).verifier,
        last: openCheckpoint(noteOf(closed), trust.log),
      });
      await writeFile(at('a/successor'), JSON.stringify({ note }));
      expect(await qed(line)).toMatchObject({
        ...FAILED,
        error: { message: expect.stringContaining('the last entry closes the log') as string },
      });
    }),
  );
});
