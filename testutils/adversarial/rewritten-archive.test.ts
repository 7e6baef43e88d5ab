// An attacker with the log key shows a second history to a user who has verified the first.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openDirectory } from '../../src/archive/store/directory.ts';
import { publishLog } from '../fixtures/publish-log.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { runQed } from '../fixtures/run-client.ts';
import { signedLog, type SignedLog } from '../fixtures/signed-log.ts';
import { withTempDir } from '../fixtures/temp.ts';

/** One event for each letter. */
const logOf = (events: string) => signedLog(events.split('').map((event) => payloadRequest([event])));
const { vkey } = logOf('a').signer;

function userIn(directory: string) {
  let count = 0;
  const fresh = () => join(directory, String(count++));
  const headsPath = join(directory, 'qed', 'heads.json');
  async function publish(log: SignedLog): Promise<string> {
    const path = fresh();
    const store = openDirectory(path);
    await publishLog(store, log);
    await store.close();
    return path;
  }
  return {
    publish,
    /** As a client command does after a response of a node. */
    storeHead(log: SignedLog) {
      const heads = { [log.signer.vkey]: log.signedSnapshot(log.balloon.size - 1) };
      mkdirSync(join(directory, 'qed'), { recursive: true });
      writeFileSync(headsPath, JSON.stringify({ format: 'qed-heads/v1', heads }));
    },
    heads: () => readFileSync(headsPath, 'utf8'),
    async run(line: string, archive: string, trust = vkey) {
      const args = line.replace('$ARCHIVE', archive).replace('$NEW', fresh()).split(' ');
      const { out, err, exitCode } = await runQed([...args, '--trust', trust], { configHome: directory });
      return { text: out + err, exitCode };
    },
  };
}

const withUser = (work: (user: ReturnType<typeof userIn>) => Promise<void>) =>
  withTempDir((directory) => work(userIn(directory)));

const AUDIT = 'audit $ARCHIVE --evidence $NEW';
const COMMANDS = [AUDIT];

describe.each(COMMANDS)('qed %s', (line) => {
  it('rejects a longer, equal or shorter archive that contradicts the stored head', () =>
    withUser(async ({ publish, storeHead, heads, run }) => {
      storeHead(logOf('abcdefg'));
      const before = heads();
      for (const events of ['Xbcdefgh', 'abcdefX', 'abcdeX', 'Xbcde']) {
        const { text, exitCode } = await run(line, await publish(logOf(events)));
        expect([events, exitCode, text]).toEqual([
          events,
          1,
          expect.stringContaining('consistency-mismatch'),
        ]);
        expect(text.includes('Evidence')).toBe(events.length >= 7);
      }
      expect(heads()).toBe(before);
    }));

  it('accepts a lagging archive, and names the versions that it could not compare', () =>
    withUser(async ({ publish, storeHead, heads, run }) => {
      storeHead(logOf('abcdefg'));
      const before = heads();
      expect(await run(line, await publish(logOf('abcde')))).toEqual({
        exitCode: 0,
        text: expect.stringContaining('whether versions 4 to 4 match the stored head'),
      });
      expect(await run(line, await publish(logOf('abcdef')))).toEqual({
        exitCode: 0,
        text: expect.not.stringContaining('whether versions'),
      });
      expect(heads()).toBe(before);
    }));
});

describe.each([AUDIT])('qed %s', (line) => {
  it('stores the head of an archive, until --forget', () =>
    withUser(async ({ publish, heads, run }) => {
      const log = logOf('abc');
      for (const one of [logOf('ab'), log])
        expect(await run(line, await publish(one))).toMatchObject({ exitCode: 0 });
      expect(JSON.parse(heads())).toMatchObject({ heads: { [vkey]: log.signedSnapshot(2) } });
      const rewritten = await publish(logOf('abXd'));
      expect(await run(line, rewritten)).toMatchObject({ exitCode: 1 });
      expect(await run(`${line} --forget`, rewritten)).toMatchObject({ exitCode: 0 });
    }));
});
