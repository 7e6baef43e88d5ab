// An attacker with the signing key shows a second history to a user who has verified the first.
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openDirectory } from '../../src/server/archive/store/directory.ts';
import { buildMirror } from '../../src/server/archive/mirror-server.ts';
import { nativeHash as hash } from '../../src/core/crypto/hash-node.ts';
import { recoveryEvent } from '../../src/core/protocol/system-events/recovery.ts';
import { systemRequest } from '../../src/server/state/request.ts';
import { continueTrust } from '../../src/core/verify/trust.ts';
import { filesOfLog } from '../fakes/memory-files.ts';
import { salt } from '../fixtures/replay-inputs.ts';
import { silent } from '../fixtures/silent-logger.ts';
import { publishLog } from '../fixtures/publish-log.ts';
import { payloadRequest } from '../fixtures/records.ts';
import { runQed } from '../fixtures/run-client.ts';
import { signedLog, witness, type SignedLog } from '../fixtures/signed-log.ts';
import { withTempDir } from '../fixtures/temp.ts';

/** Makes one event for each letter. */
const requestsOf = (events: string) => events.split('').map((event) => payloadRequest([event]));
const logOf = (events: string) => signedLog(requestsOf(events));
const { vkey } = logOf('a').signer;

const failure = (text: string) => ({ exitCode: 1, text: expect.stringContaining(text) as unknown });

/** A log that continues these events under a new key. */
function recover(events: string) {
  const second = { origin: 'example.org/log/2', seed: 2 };
  const cut = events.length;
  const { signer } = signedLog([], second);
  const record = {
    salt,
    previousVkey: vkey,
    vkey: signer.vkey,
    cut,
    acceptsDataLoss: true,
    isRevoked: false,
  };
  const log = signedLog([...requestsOf(events), systemRequest(hash, recoveryEvent, record)], second);
  const root = log.snapshots[cut - 1]!.historyDigest;
  return { log, trust: continueTrust(vkey, signer.verifier, { size: cut, root }, false) };
}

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
    headsPath,
    write: (content: string | Uint8Array): string => {
      const path = fresh();
      writeFileSync(path, content, { mode: 0o600 });
      return path;
    },
    /** As a client command does after a response of a node. */
    storeHead: (log: SignedLog) => {
      const heads = { [log.signer.vkey]: log.signedSnapshot(log.balloon.size - 1) };
      mkdirSync(join(directory, 'qed'), { recursive: true });
      writeFileSync(headsPath, JSON.stringify({ format: 'qed-heads/v1', heads }));
    },
    heads: () => readFileSync(headsPath, 'utf8'),
    run: async (line: string, archive: string, trust = vkey) => {
      const args = line.replace('$ARCHIVE', archive).replace('$NEW', fresh()).split(' ');
      const { out, err, exitCode } = await runQed([...args, '--trust', trust], { configHome: directory });
      return { text: out + err, exitCode };
    },
  };
}

const withUser = (work: (user: ReturnType<typeof userIn>) => Promise<void>) =>
  withTempDir((directory) => work(userIn(directory)));

const AUDIT = 'audit $ARCHIVE --evidence $NEW';
const SEARCH = 'search --from $ARCHIVE';
const COMMANDS = [
  AUDIT,
  SEARCH,
  'archive copy --from $ARCHIVE --to $NEW',
  'archive restore --from $ARCHIVE -p $NEW',
];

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

  it('keeps the head if --forget finds no archive', () =>
    withUser(async ({ publish, storeHead, heads, run }) => {
      storeHead(logOf('ab'));
      const before = heads();
      expect((await run(`${line} --forget`, `${await publish(logOf('a'))}-typo`)).exitCode).not.toBe(0);
      expect(heads()).toBe(before);
    }));

  it('accepts a lagging archive, and names the versions that it could not compare', () =>
    withUser(async ({ publish, storeHead, heads, run }) => {
      storeHead(logOf('abcdefg'));
      const before = heads();
      expect(await run(line, await publish(logOf('abcde')))).toEqual({
        exitCode: 0,
        text: expect.stringMatching(
          /Verify: OK.*\s+not checked: whether version 4 matches the stored head/,
        ) as unknown,
      });
      expect(await run(line, await publish(logOf('abcdef')))).toEqual({
        exitCode: 0,
        text: expect.not.stringContaining('whether version') as unknown,
      });
      expect(heads()).toBe(before);
    }));
});

describe.each([AUDIT, SEARCH])('qed %s', (line) => {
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

  it('still rejects a rewrite of a verified size after the head has advanced', () =>
    withUser(async ({ publish, storeHead, run }) => {
      storeHead(logOf('abcdefg'));
      for (const events of ['abcdefghi', 'abcdefghij'])
        expect(await run(line, await publish(logOf(events)))).toMatchObject({ exitCode: 0 });
      expect(await run(line, await publish(logOf('abcdefX')))).toEqual(failure('consistency-mismatch'));
      expect(await run(line, await publish(logOf('abcdefg')))).toEqual({
        exitCode: 0,
        text: expect.not.stringContaining('whether version') as unknown,
      });
    }));

  it('names the first key of a local origin, and still requires it elsewhere', () =>
    withUser(async ({ publish, storeHead, headsPath, run }) => {
      storeHead(logOf('a'));
      const other = signedLog(requestsOf('XY'), { seed: 2 });
      const archive = await publish(other);
      expect(await run(line, archive, other.signer.vkey)).toEqual({
        exitCode: 0,
        text: expect.stringMatching(/Verify: OK.*(\n {2}.*)*under\s+another\s+public\s+key/) as unknown,
      });
      expect((await run(`${line} --heads ${headsPath}`, archive, other.signer.vkey)).text).toContain(
        'vkey-unknown',
      );
    }));

  it('reads the old archive with the new trust file', () =>
    withUser(async ({ publish, run, write }) => {
      const { log, trust } = recover('ab');
      expect(await run(line, await publish(log), write(trust))).toMatchObject({ exitCode: 0 });
      expect(await run(line, await publish(logOf('ab')), write(trust))).toEqual({
        exitCode: 0,
        text: expect.stringContaining('later events and erasures') as unknown,
      });
      expect(await run(line, await publish(logOf('aX')), write(trust))).toMatchObject({ exitCode: 1 });
    }));

  it('reports a loss once after a recovery, but rejects a rewrite of the surviving events', () =>
    withUser(async ({ publish, storeHead, run, write }) => {
      storeHead(logOf('abc'));
      const rewritten = recover('aX');
      const honest = recover('ab');
      const read = async ({ log, trust }: typeof honest) => run(line, await publish(log), write(trust));
      expect(await read(rewritten)).toEqual(failure('consistency-mismatch'));
      expect(await read(honest)).toEqual({
        ...failure('history-lost'),
        exitCode: line.startsWith('audit') ? 2 : 1,
      });
      expect(await read(honest)).toMatchObject({ exitCode: 0 });
      expect(await run(line, await publish(logOf('abc')))).toEqual({
        exitCode: 2,
        text: expect.stringContaining('new trust file') as unknown,
      });
    }));

  it('does not store a head that lacks the quorum of the trust file', () =>
    withUser(async ({ publish, storeHead, heads, run, write }) => {
      storeHead(logOf('a'));
      const before = heads();
      const trust = write(`log ${vkey}\nwitness w ${witness(3).vkey}\nquorum w\n`);
      const flags = line === SEARCH ? ' --timeout 0.2' : '';
      expect((await run(line + flags, await publish(logOf('ab')), trust)).exitCode).not.toBe(0);
      expect(heads()).toBe(before);
    }));
});

it('qed archive serve and qed recover reject a rewritten archive', () =>
  withUser(async ({ publish, storeHead, run, write }) => {
    storeHead(logOf('ab'));
    const archive = await publish(logOf('Xbc'));
    const key = write(generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }));
    for (const line of [
      'archive serve $ARCHIVE --http-addr 127.0.0.1:0',
      'archive serve $ARCHIVE --http-addr :0 --public-proofs',
      `recover --from $ARCHIVE -p $NEW -y ${key} --origin example.org/log/2 --accept-data-loss`,
    ])
      expect(await run(line, archive)).toEqual(failure('consistency-mismatch'));
  }));

it('qed audit rejects a node that is rewritten, and does not verify one that is rolled back', () =>
  withUser(async ({ storeHead, run }) => {
    storeHead(logOf('abc'));
    async function audit(events: string) {
      const app = await buildMirror({ files: filesOfLog(logOf(events)), publicProofs: true, logger: silent });
      const url = await app.listen({ host: '127.0.0.1', port: 0 });
      return run(`${AUDIT} --public-only --wait 0`, url).finally(() => app.close());
    }
    expect(await audit('Xbcd')).toEqual(failure('consistency-mismatch'));
    expect(await audit('ab')).toEqual({
      exitCode: 2,
      text: expect.stringContaining('head-rollback') as unknown,
    });
    expect(await audit('abcd')).toMatchObject({ exitCode: 0 });
  }));

it('qed search rejects a manifest that was edited without the key', () =>
  withUser(async ({ publish, run }) => {
    const archive = await publish(logOf('ab'));
    const path = join(archive, 'manifest');
    writeFileSync(path, readFileSync(path, 'utf8').replace(/"sequence":\d+/, '"sequence":99'));
    expect(await run(SEARCH, archive)).toEqual(failure('manifest'));
  }));
