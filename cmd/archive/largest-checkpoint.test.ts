// No command succeeds on an archive that is known to lack entries, or forgets that it does.
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join, dirname } from 'node:path';
import { createArchiver } from '../../src/archive/archiver.ts';
import { openDirectory } from '../../src/archive/directory.ts';
import { buildMirror } from '../../src/archive/mirror-server.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { filesOfLog, memoryFiles } from '../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../testutils/fixtures/records.ts';
import { erasureOf, retention, secret } from '../../testutils/fixtures/replay-inputs.ts';
import { runCommand } from '../../testutils/fixtures/run-client.ts';
import { signedLog, type BatchInput } from '../../testutils/fixtures/signed-log.ts';
import { silent } from '../../testutils/fixtures/silent-logger.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { addArchive } from './archive.ts';
import { addAudit } from '../audit/audit.ts';
import { type WritableFiles } from '../../src/storage/archive-files.ts';
import { readNext } from '../../src/archive/largest-checkpoint.ts';

const BATCHES = [secret, payloadRequest(['private']), payloadRequest(['kept']), erasureOf(1)];
const { signer, trust } = signedLog(BATCHES);
const noteOf = (batches: readonly BatchInput[], key = {}) =>
  signedLog(batches, key).signedSnapshot(batches.length - 1).checkpoint;
const [OK, INCOMPLETE] = [{ exitCode: 0 }, { exitCode: 2 }];

/** For setup only: it neither locks nor syncs, which take most of the time of a write. */
function plainDirectory(root: string): WritableFiles {
  const names = existsSync(root) ? readdirSync(root, { recursive: true, encoding: 'utf8' }) : [];
  const files = memoryFiles();
  for (const name of names)
    if (statSync(join(root, name)).isFile())
      files.content.set(name, new Uint8Array(readFileSync(join(root, name))));
  return {
    ...files,
    async put(name, bytes, condition) {
      if (!(await files.put(name, bytes, condition))) return false;
      mkdirSync(dirname(join(root, name)), { recursive: true });
      writeFileSync(join(root, name), bytes);
      return true;
    },
  };
}

function fixture(path: string) {
  const at = (name: string): string => join(path, name);
  return {
    at,
    /** Archives the first `size` batches. */
    archive: async (name: string, size: number, batches: readonly BatchInput[] = BATCHES) => {
      const source = filesOfLog(signedLog(batches.slice(0, size)));
      const files = plainDirectory(at(name));
      await createArchiver({ source, files, log: trust.log, hash, now: () => 0 }).advance();
    },
    qed: async (line: string): Promise<object> => {
      const { out, err, exitCode } = await runCommand(
        (main, given) => {
          const context = { ...given, network: { sleep: () => Promise.resolve() } };
          return [addArchive, addAudit].reduce((argv, add) => add(argv, context), main);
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
])('keeps next with %s when the source lags', (_name, note) =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('a', 2);
    await archive('lagging', 3);
    await writeFile(at('a/next'), note);
    const synced = await qed('archive sync --from ~/lagging --to ~/a');
    expect(await readFile(at('a/next'), 'utf8')).toBe(note);
    expect(synced).toMatchObject({ ...INCOMPLETE, size: 3 });
    for (const line of ['archive restore --from ~/a -p ~/data', 'archive sync --from ~/a --to ~/copy'])
      expect({ line, ...(await qed(line)) }).toMatchObject({ line, ...INCOMPLETE });
    await archive('whole', 4);
    if (note !== noteOf(BATCHES)) await rm(at('a/next'));
    expect(await qed('archive sync --from ~/whole --to ~/a')).toMatchObject(OK);
    expect(await qed('audit ~/a')).toMatchObject(OK);
  }),
);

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

it('does not bring back a payload that a pending entry has erased', () =>
  withArchives(async ({ at, archive, qed }) => {
    await archive('lagging', 3);
    await archive('a', 3);
    await archive('a', 4);
    await cp(at('lagging/checkpoint'), at('a/checkpoint'));
    await rm(at('a/private/state'));
    await qed('archive sync --from ~/lagging --to ~/a');
    expect(await readFile(at('a/private/payloads/000/0'), 'latin1')).not.toContain('private');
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
    await archive('a', batches.length, batches);
    await rm(at('a/private/payloads'), { recursive: true });
    const results = [];
    for (const line of ['audit ~/a', 'archive restore --from ~/a -p ~/data'])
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

  it('in a corrupt next reaches a copy, which a whole source completes', () =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 3);
      await archive('lagging', 3);
      await archive('whole', 4);
      await writeFile(at('a/next'), 'private text');
      expect(
        await exitCodes(qed, [
          'archive sync --from ~/a --to ~/copy',
          'archive restore --from ~/copy -p ~/data',
          'archive sync --from ~/lagging --to ~/a',
        ]),
      ).toEqual([2, 2, 2]);
      expect(await readFile(at('copy/next'), 'utf8')).not.toContain('private');
      await rm(at('copy/next'));
      expect(await qed('archive sync --from ~/whole --to ~/copy')).toMatchObject(OK);
      expect(await qed('audit ~/copy')).toMatchObject(OK);
    }));

  it('in a corrupt next reaches a copy before its entries, at any crash point', () =>
    withArchives(async ({ at, archive }) => {
      await archive('a', 3);
      await writeFile(at('a/next'), '');
      for (let crashAt = 0, isDone = false; !isDone; crashAt++) {
        await archive(`copy${crashAt}`, 2);
        const copy = plainDirectory(at(`copy${crashAt}`));
        let puts = 0;
        const put: typeof copy.put = (...args) =>
          puts++ < crashAt ? copy.put(...args) : Promise.reject(new Error('killed'));
        const source = plainDirectory(at('a'));
        await createArchiver({ source, files: { ...copy, put }, log: trust.log, hash, now: () => 0 })
          .advance()
          .catch(() => undefined);
        isDone = puts <= crashAt;
        if (await copy.get('tile/entries/000.p/3'))
          expect(await readNext(copy, trust.log)).toMatchObject({ isCorrupt: true });
        else expect(isDone).toBe(false);
      }
    }));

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

  it('of a fork in next fails, although it is not larger', () =>
    withArchives(async ({ at, archive, qed }) => {
      await archive('a', 4);
      await archive('whole', 4);
      await archive('fork', 3, FORK);
      await cp(at('fork/checkpoint'), at('a/next'));
      const lines = [
        'archive restore --from ~/a -p ~/data',
        'audit ~/a --evidence ~/evidence.json',
        'archive sync --from ~/a --to ~/copy',
        'archive sync --from ~/whole --to ~/a',
      ];
      expect(await exitCodes(qed, lines)).toEqual(lines.map(() => 1));
    }));
});
