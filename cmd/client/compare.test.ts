// qed verify --compare, against honest, rewritten, recovered and evasive logs.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type CheckResult } from '../../src/core/base/verdict.ts';
import { type Transport } from '../../src/client/transport/transport.ts';
import { decodeHex, decodeJson, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { createCosigner, createLogSigner } from '../../src/core/crypto/signer.ts';
import { RECENT_MAX } from '../../src/core/verify/live/compare.ts';
import { continueTrust, parseTrust } from '../../src/core/verify/trust.ts';
import { runQed } from '../../testutils/fixtures/run-client.ts';
import { savedText } from '../../testutils/fixtures/saved-proof.ts';
import { keyOfSeed, signedLog, type SignedLog } from '../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { digestOf } from '../../testutils/reference/balloon.ts';
import { replaceHeads } from './heads-file.ts';

const URL = 'http://127.0.0.1:1';
const NEW_KEY = { origin: 'example.org/log2', seed: 2 };

/** A log with one batch for each event. From version `forkAt` on, it has other events. */
function logOf(size: number, forkAt = size, key = {}): SignedLog {
  const batches = Array.from({ length: size }, (_, i) => [
    digestOf(`${i < forkAt ? 'event' : 'other'} ${i}`),
  ]);
  return signedLog(batches, key);
}

const honest = logOf(40);
const rewritten = logOf(40, 4);
const noteOf = (log: SignedLog, size: number) => log.signedSnapshot(size - 1).checkpoint;
const proofOf = (log: SignedLog, size: number) => savedText('snapshot', {}, log.signedSnapshot(size - 1));
const linesOf = (...lines: object[]) => lines.map((line) => `${JSON.stringify(line)}\n`).join('');
const feedOf = (...notes: string[]) =>
  linesOf(...notes.map((checkpoint) => ({ version: 0, eventDigest: '00', checkpoint, event: 'x' })));
const sizes = (count: number) => Array.from({ length: count }, (_, i) => i + 1);

/** Replaces a response. `start` is set for a proof. Undefined refuses the request. */
type Tamper = (json: object, start?: number) => object | undefined;

function serve(
  current: () => SignedLog,
  requests: string[] = [],
  tamper: Tamper = (json) => json,
): Transport {
  return (_method, url, _headers, body) => {
    const log = current();
    const path = url.slice(URL.length);
    requests.push(path);
    const { start, end } = (decodeJson(body ?? '{}') ?? {}) as { start?: number; end: number };
    const version = path === '/snapshots/0' ? 0 : log.balloon.size - 1;
    const json =
      version < 0
        ? undefined
        : tamper(start === undefined ? log.signedSnapshot(version) : log.incremental(start, end), start);
    const [status, code] = version < 0 ? [404, 'log-empty'] : [403, 'forbidden'];
    const bytes = encodeUtf8(JSON.stringify(json ?? { code, message: 'refused' }));
    return Promise.resolve({
      status: json ? 200 : status,
      headers: { 'content-type': 'application/json' },
      bytes,
    });
  };
}

interface Options {
  readonly trust?: string;
  readonly tamper?: Tamper;
  readonly flags?: readonly string[];
  /** Further files, named more0, more1 and so on. */
  readonly more?: readonly string[];
  /** The log whose latest snapshot is the stored head, and its trust file. */
  readonly seen?: { readonly log: SignedLog; readonly trust?: string };
}

/** Runs the command. `proven` is what qed verify then says of its evidence, offline. */
function compare(file: string | Uint8Array, log: SignedLog | (() => SignedLog), options: Options = {}) {
  return withTempDir(async (directory) => {
    const [path, trust, evidence] = ['kept', 'trust', 'evidence'].map((name) => join(directory, name));
    writeFileSync(path!, file);
    writeFileSync(trust!, options.trust ?? honest.signer.vkey);
    const requests: string[] = [];
    let time = Date.now();
    const network = {
      transport: serve(typeof log === 'function' ? log : () => log, requests, options.tamper),
      now: () => time,
      sleep: (ms: number, signal?: AbortSignal) =>
        new Promise<void>((done) => {
          if (signal) signal.addEventListener('abort', () => done());
          else done(void (time += ms));
        }),
    };
    const flags = ['--compare', URL, '--no-discover', '--evidence', evidence!, ...(options.flags ?? [])];
    if (options.seen) {
      const { log: seen, trust: text = seen.signer.vkey } = options.seen;
      const heads = join(directory, 'heads');
      replaceHeads(heads, parseTrust(text), seen.signedSnapshot(seen.balloon.size - 1), []);
      flags.push('--heads', heads);
    }
    const more = (options.more ?? []).map((text, at) => {
      writeFileSync(join(directory, `more${at}`), text);
      return join(directory, `more${at}`);
    });
    const { exitCode, out, err } = await runQed(['verify', path!, ...more, '--trust', trust!, ...flags], {
      network,
    });
    const checked = existsSync(evidence!) && (await runQed(['verify', evidence!, '--trust', trust!]));
    const proven = checked && checked.exitCode === 0 && /^PROVEN/m.test(checked.out);
    return { exitCode, out, err: err.replace(/\s+/g, ' '), requests, evidence: checked && { proven } };
  });
}

const OK = { exitCode: 0, evidence: false };
const PROVEN = { exitCode: 1, evidence: { proven: true } };
const containing = (text: string) => expect.stringContaining(text) as string;
const incomplete = (text: string) => ({ exitCode: 2, evidence: false, err: containing(text) });
const failed = (text: string) => ({ ...incomplete(text), exitCode: 1 });

describe.each([
  ['a saved proof', proofOf],
  ['a checkpoint', noteOf],
  ['a feed', (log: SignedLog, size: number) => feedOf(noteOf(log, size))],
])('%s', (_name, keep) => {
  it('is extended by its log', async () => {
    for (const size of [8, 11, 40])
      expect(await compare(keep(honest, size), honest)).toMatchObject({
        ...OK,
        err: containing('the log extends the file'),
      });
  });

  it('is partial, because it proves no event, and incomplete for a request about events', async () => {
    const file = keep(honest, 11);
    expect(await compare(file, honest)).toMatchObject({ ...OK, err: containing('Verify: PARTIAL') });
    for (const flag of ['--tenant=acme', '--query=action=login', '--label=a', '--event=x'])
      expect(await compare(file, honest, { flags: [flag] })).toMatchObject(incomplete('Verify: INCOMPLETE'));
  });

  it('proves a rewrite', async () => {
    for (const size of [8, 11, 40])
      expect(await compare(keep(honest, size), rewritten)).toMatchObject(PROVEN);
  });

  it('does not accuse a log that is shorter or empty', async () => {
    for (const size of [10, 0])
      expect(await compare(keep(honest, 11), logOf(size))).toMatchObject(
        incomplete(`the log has ${size} events, but has signed`),
      );
  });

  it('is rejected if another key has signed it', async () => {
    expect(await compare(keep(logOf(3, 3, { seed: 2 }), 3), honest)).toMatchObject(failed('untrusted key'));
  });

  describe('after a recovery at size 10', () => {
    const recovered = logOf(20, 10, NEW_KEY);
    const cut = { size: 10, root: honest.snapshots[9]!.historyDigest };
    const trustOf = (isRevoked: boolean) =>
      continueTrust(honest.signer.vkey, recovered.trust.log, cut, isRevoked);
    const trust = trustOf(false);

    it('is extended up to the cut, and lost beyond it', async () => {
      expect(await compare(keep(honest, 10), recovered, { trust })).toMatchObject(OK);
      expect(await compare(keep(honest, 12), recovered, { trust })).toMatchObject(
        incomplete('were lost in a recovery'),
      );
    });

    it('needs the new trust file, and the new log', async () => {
      expect(await compare(keep(honest, 8), recovered)).toMatchObject(incomplete('get the new trust file'));
      expect(await compare(keep(honest, 8), honest, { trust })).toMatchObject(incomplete('has replaced'));
    });

    it('fails if the log does not continue the cut or the file', async () => {
      const other = logOf(20, 9, NEW_KEY);
      expect(await compare(keep(honest, 8), other, { trust })).toMatchObject(failed('the trust file names'));
      expect(await compare(keep(honest, 8), logOf(9, 9, NEW_KEY), { trust })).toMatchObject(
        incomplete('the trust file has 10'),
      );
      expect(await compare(keep(rewritten, 8), recovered, { trust })).toMatchObject(
        failed('with a later signing key'),
      );
    });

    it('does not accuse a standby key that took over before the cut', async () => {
      const standby = logOf(20, 9, { origin: 'example.org/log3', seed: 3 });
      const both = `${trust}next ${standby.signer.vkey}\n`;
      expect(await compare(keep(honest, 8), standby, { trust: both })).toMatchObject(
        incomplete('standby origin'),
      );
    });

    it('is confirmed by the log although its key is revoked, but only with a proof', async () => {
      const revoked = { trust: trustOf(true) };
      expect(await compare(keep(honest, 8), recovered, revoked)).toMatchObject(OK);
      const tamper: Tamper = (json, start) => (start === 7 ? undefined : json);
      expect(await compare(keep(honest, 8), recovered, { ...revoked, tamper })).toMatchObject(
        incomplete('gave no proof'),
      );
    });

    it('needs a quorum for the log if its key is revoked', async () => {
      const witness = createCosigner('example.org/witness', keyOfSeed(3));
      const cosigned = (log: SignedLog): SignedLog => ({
        ...log,
        signedSnapshot(version) {
          const json = log.signedSnapshot(version);
          const tree = {
            origin: log.trust.log.name,
            size: version + 1,
            root: log.snapshots[version]!.historyDigest,
          };
          return { ...json, checkpoint: json.checkpoint + witness.cosign(tree, 1) };
        },
      });
      const options = { trust: trustOf(true).replace('quorum none', `witness w ${witness.vkey}\nquorum w`) };
      const file = keep(cosigned(honest), 8);
      expect(await compare(file, cosigned(recovered), options)).toMatchObject(OK);
      expect(await compare(file, recovered, options)).toMatchObject(incomplete('Could not check quorum'));
    });

    it('passes although the stored head was lost, but not if that has a newer key', async () => {
      expect(await compare(keep(honest, 8), recovered, { trust, seen: { log: honest } })).toMatchObject({
        ...OK,
        err: containing('not checked: consistency with the stored head'),
      });
      expect(await compare(keep(honest, 8), honest, { seen: { log: recovered, trust } })).toMatchObject(
        incomplete('newest trust file'),
      );
    });

    it('does not accuse the log of what a thief has signed', async () => {
      expect(await compare(keep(rewritten, 10), recovered, { trust: trustOf(true) })).toMatchObject(
        incomplete('revoked'),
      );
      expect(await compare(keep(rewritten, 8), recovered, { trust: trustOf(true) })).toMatchObject(
        incomplete('revoked'),
      );
    });

    it('follows a standby key, which may have taken over after a loss', async () => {
      const standby = { trust: `log ${honest.signer.vkey}\nnext ${recovered.signer.vkey}\nquorum none\n` };
      expect(await compare(keep(honest, 10), recovered, standby)).toMatchObject(OK);
      expect(await compare(keep(honest, 12), recovered, standby)).toMatchObject(incomplete('standby origin'));
      expect(await compare(keep(recovered, 8), honest, standby)).toMatchObject(incomplete('has replaced'));
    });
  });
});

it('does not call the signature of a revoked key verified, unless the log confirms the file', async () => {
  const recovered = logOf(20, 10, NEW_KEY);
  const cut = { size: 10, root: honest.snapshots[9]!.historyDigest };
  const trust = continueTrust(honest.signer.vkey, recovered.trust.log, cut, true);
  expect(await compare(proofOf(rewritten, 8), recovered, { trust })).toMatchObject(
    incomplete('Could not check signature'),
  );
});

describe('a log that replays its old history', () => {
  const march = proofOf(honest, 9);
  const later = logOf(20, 4);

  it('gives away the size and the date of that history', async () => {
    const time = '2023-11-14T22:13:32.000Z';
    for (const more of [[], [noteOf(honest, 5)]]) {
      expect((await compare(march, logOf(12), { more })).out).toContain(
        `the log of 12 events, as of ${time}`,
      );
      const { out } = await compare(march, logOf(12), { more, flags: ['--json'] });
      expect(JSON.parse(out)).toMatchObject({ snapshot: { size: 12, time } });
    }
  });

  it.each<[string, Options, string]>([
    ['the stored head', { seen: { log: later } }, 'what you verified before'],
    ['a later file', { more: [proofOf(later, 20)] }, 'the file'],
  ])('must also extend %s', async (_name, options, subject) => {
    expect(await compare(march, logOf(12), options)).toMatchObject(
      incomplete(`not proven that the log extends ${subject}`),
    );
    expect(await compare(march, honest, options)).toMatchObject({
      ...PROVEN,
      err: containing(`the log contradicts ${subject}`),
    });
    const tamper: Tamper = (json, start) => (start === 19 ? undefined : json);
    expect(await compare(march, honest, { ...options, tamper })).toMatchObject(incomplete('gave no proof'));
  });

  it('cannot show each file its own history', async () => {
    const logs = [logOf(9)];
    const more = [proofOf(later, 20)];
    expect(await compare(march, () => logs.pop() ?? later, { more })).toMatchObject({
      ...PROVEN,
      out: containing('the log of 9 events'),
    });
  });

  it('is not asked if the file contradicts the stored head', async () => {
    expect(await compare(march, honest, { seen: { log: logOf(9, 4) } })).toMatchObject({
      ...PROVEN,
      requests: [],
    });
  });
});

describe('several files', () => {
  const first = proofOf(honest, 3);

  it('share one snapshot with the stored head', async () => {
    const more = [noteOf(honest, 9), feedOf(noteOf(honest, 30))];
    expect(await compare(first, honest, { more, seen: { log: logOf(35) } })).toMatchObject({
      ...OK,
      err: containing('the log extends each of the 3 files'),
      requests: ['/snapshots/latest', ...sizes(4).map(() => '/proofs/incremental')],
    });
  });

  it('each have a verdict, so that an unusable one hides no rewrite', async () => {
    const more = [first.slice(0, -9), '', noteOf(logOf(1, 1, NEW_KEY), 1), noteOf(honest, 9)];
    const result = await compare(first, rewritten, { more, flags: ['--json'] });
    const { files } = JSON.parse(result.out) as { files: { verdict: CheckResult }[] };
    expect(result).toMatchObject(PROVEN);
    expect(files.map(({ verdict }) => verdict.status)).toEqual([
      'partial',
      'failed',
      'incomplete',
      'incomplete',
      'failed',
    ]);
    expect(await compare(first, honest, { more: [''] })).toMatchObject(incomplete('could not be verified'));
  });

  it('have no common report', async () => {
    for (const flags of [['--report', 'report.html'], ['--show-events']])
      expect(await compare(first, honest, { more: [first], flags })).toMatchObject({
        exitCode: 64,
        requests: [],
      });
  });
});

it('proves a rewrite for every pair of sizes, also the powers of two', async () => {
  for (const live of [2, 3, 5, 8, 9, 19]) {
    const log = logOf(live, 0);
    for (const kept of sizes(live))
      expect([kept, live, await compare(noteOf(honest, kept), log)]).toMatchObject([kept, live, PROVEN]);
  }
});

it.each<[string, Tamper]>([
  ['refuses proofs', (json, start) => (start === undefined ? json : undefined)],
  ['sends no hashes', (json) => ('hashes' in json ? { ...json, hashes: [] } : json)],
  [
    'sends wrong hashes',
    (json) =>
      'hashes' in json ? { ...json, hashes: (json.hashes as string[]).map(() => '0'.repeat(64)) } : json,
  ],
  [
    'spoils only the proof that was asked first',
    (json, start) => ([0, 7, 10].includes(start!) ? { ...json, hashes: [] } : json),
  ],
  ['sends a snapshot of another key', () => logOf(40, 4, { seed: 2 }).signedSnapshot(39)],
])('is incomplete if an honest log %s', async (_name, tamper) => {
  for (const size of [1, 8, 11])
    expect(await compare(noteOf(honest, size), honest, { tamper })).toMatchObject(
      incomplete('or hide a rewrite. Keep the file'),
    );
});

describe('the output of a feed', () => {
  const before = [3, 6].map((size) => noteOf(honest, size));
  const after = [20, 30].map((size) => noteOf(rewritten, size));
  const attribute = (stringValue: string) => ({ key: 'qed.checkpoint', value: { stringValue } });
  const otlp = (...logRecords: object[]) => ({ resourceLogs: [{ scopeLogs: [{}, { logRecords }] }] });

  it.each<[string, (notes: string[]) => string]>([
    ['NDJSON', (notes) => feedOf(...notes)],
    ['OTLP', (notes) => linesOf(otlp({}, ...notes.map((note) => ({ attributes: [attribute(note)] }))))],
    [
      'flattened OTLP',
      (notes) => linesOf({ _msg: 'other' }, ...notes.map((note) => ({ 'qed.checkpoint': note }))),
    ],
  ])('as %s proves a rewrite, although its newest checkpoint is consistent', async (_name, format) => {
    expect(await compare(format(after), rewritten)).toMatchObject(OK);
    expect(await compare(format([...before, ...after]), rewritten)).toMatchObject(PROVEN);
    expect(await compare(format([...before, ...after].toReversed()), rewritten)).toMatchObject(PROVEN);
  });

  it('proves two histories of one size without the log', async () => {
    const feed = feedOf(noteOf(honest, 9), noteOf(rewritten, 9), noteOf(logOf(9, 2), 9));
    expect(await compare(feed, honest)).toMatchObject({ ...PROVEN, requests: [] });
  });

  it('takes no checkpoint from the content of an event', async () => {
    const checkpoint = noteOf(rewritten, 9);
    const genuine = noteOf(honest, 9);
    const posing = { format: 'qed-proof/v3', version: 1, eventDigest: '00', checkpoint };
    const file = linesOf(
      { ...posing, ...otlp({ attributes: [attribute(checkpoint)] }), 'qed.version': '1' },
      { ...posing, 'qed.version': '2', 'qed.checkpoint': genuine },
      { version: 3, eventDigest: '00', event: { ...posing, 'qed.checkpoint': checkpoint } },
      { version: '4', eventDigest: '00', 'event.checkpoint': checkpoint, checkpoint: '' },
      otlp({ body: { kvlistValue: { values: [attribute(checkpoint)] } } }),
      { checkpoint },
    );
    expect(await compare(file, honest)).toMatchObject({ ...OK, out: containing('Checkpoints: 1\n') });
  });

  it('claims no event, and names those that no checkpoint covers', async () => {
    const upTo = (version: string) => feedOf(noteOf(honest, 9)) + linesOf({ 'qed.version': version });
    const { err } = await compare(upTo('8'), honest);
    expect([err.includes('not checked: any event'), err.includes('no checkpoint')]).toEqual([true, false]);
    expect((await compare(upTo('9'), honest)).err).toContain('not checked: the log from version 9 on');
    expect(await compare(upTo('8'), honest, { flags: ['--event', 'x'] })).toMatchObject(
      incomplete('no proof'),
    );
  });

  it('does not pass with a damaged line, which hides no rewrite either', async () => {
    const note = noteOf(honest, 9);
    const forged = noteOf(honest, 7).replace('\n7\n', '\n8\n');
    const foreign = noteOf(logOf(1, 1, NEW_KEY), 1);
    expect(await compare(`{"ver\n${feedOf(note)}`, honest)).toMatchObject(incomplete('line 1 is not JSON'));
    expect(await compare(feedOf(foreign, note), honest)).toMatchObject(incomplete('is not trusted'));
    expect(await compare(feedOf(foreign, forged, foreign, note), honest)).toMatchObject(failed('signature'));
    expect(await compare(`{"ver\n${feedOf(forged, note)}`, rewritten)).toMatchObject(PROVEN);
    expect(await compare(`${feedOf(note)}\n{"ver`, honest)).toMatchObject(OK);
  });

  it('proves a rewrite although it ends within a character, which a proof must not', async () => {
    const cut = (text: string) => encodeUtf8(`${text}—`).slice(0, -1);
    expect(await compare(cut(feedOf(...before)), rewritten)).toMatchObject(PROVEN);
    expect(await compare(cut(feedOf(...before)), honest)).toMatchObject(OK);
    expect(await compare(cut(proofOf(honest, 9)), honest)).toMatchObject(failed('malformed'));
  });

  it('asks for whole events, if only their checkpoint field was kept', async () => {
    const { exitCode, err } = await compare(linesOf({ checkpoint: noteOf(honest, 9) }), honest);
    expect([exitCode, err]).toEqual([64, containing('whole events')]);
  });

  it('costs one request for each distinct checkpoint, and none after evidence or many refusals', async () => {
    const notes = sizes(40).map((size) => noteOf(honest, size));
    const feed = feedOf(...notes, ...notes);
    const { requests } = await compare(feed, honest);
    expect(requests).toEqual(['/snapshots/latest', ...sizes(39).map(() => '/proofs/incremental')]);
    expect((await compare(feed, rewritten)).requests.length).toBeLessThan(12);
    const tamper: Tamper = (json, start) => (start === undefined ? json : undefined);
    expect((await compare(feed, honest, { tamper })).requests).toHaveLength(17);
    expect((await compare(feed, logOf(1))).requests).toHaveLength(1);
  });

  it('is remembered only in part', async () => {
    const root = new Uint8Array(32);
    const notes = sizes(RECENT_MAX + 1).map((size) =>
      honest.signer.signCheckpoint({ size: size + 40, root }),
    );
    const again = honest.signer.signCheckpoint({ size: 41, root: root.with(0, 1) });
    expect(await compare(feedOf(...notes, again), honest)).toMatchObject(incomplete('the log has 40 events'));
  });

  it('can grow while it is read, but the log cannot switch histories', async () => {
    const growing = (...logs: SignedLog[]) => {
      let requests = 0;
      return () => logs[requests++ < 8 ? 0 : 1]!;
    };
    const feed = (later: SignedLog) =>
      feedOf(...sizes(8).map((size) => noteOf(honest, size)), noteOf(later, 30));
    expect(await compare(feed(honest), growing(logOf(8), honest))).toMatchObject(OK);
    expect(await compare(feed(rewritten), growing(logOf(8), rewritten))).toMatchObject(PROVEN);
  });
});

it('accepts the checkpoint of an empty log, and one that an editor has changed', async () => {
  const root = decodeHex('e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855', 32)!;
  const empty = createLogSigner('example.org/log', keyOfSeed(1)).signCheckpoint({ size: 0, root });
  const note = noteOf(honest, 9);
  for (const file of [empty, note.replaceAll('\n', '\r\n'), note.trimEnd(), `${note}\n`])
    expect(await compare(file, honest)).toMatchObject(OK);
});

it('requires the quorum of the trust file, for the file or for the log', async () => {
  const witness = createCosigner('example.org/witness', keyOfSeed(3));
  const trust = `log ${honest.signer.vkey}\nwitness w ${witness.vkey}\nquorum w\n`;
  const cosigned = (size: number) =>
    noteOf(honest, size) +
    witness.cosign({ origin: 'example.org/log', size, root: honest.snapshots[size - 1]!.historyDigest }, 1);
  const tamper: Tamper = (json) => ('checkpoint' in json ? { ...json, checkpoint: cosigned(40) } : json);
  expect(await compare(feedOf(cosigned(9), noteOf(honest, 5)), honest, { trust })).toMatchObject(OK);
  expect(await compare(noteOf(honest, 9), honest, { trust, tamper })).toMatchObject(OK);
  expect(await compare(feedOf(noteOf(honest, 9), cosigned(5)), honest, { trust })).toMatchObject(
    incomplete('Could not check quorum'),
  );
  expect(await compare(noteOf(honest, 9), rewritten, { trust })).toMatchObject(PROVEN);
});

it('prints the verdict, the checkpoint of the log and the path of the evidence as JSON', async () => {
  const { out, err } = await compare(proofOf(honest, 11), rewritten, { flags: ['--json'] });
  const json = JSON.parse(out) as { verdict: { checks: CheckResult[] } };
  expect([json, err]).toMatchObject([
    { verified: false, checkpoint: noteOf(rewritten, 40), evidence: [containing('evidence')] },
    '',
  ]);
  expect(json.verdict.checks.at(-1)).toMatchObject({ name: 'comparison', status: 'failed' });
});

it('reports a rewrite in HTML, and writes evidence although the stored head contradicts the file', () =>
  withTempDir(async (directory) => {
    const report = join(directory, 'report.html');
    const heads = join(directory, 'heads.json');
    const network = { transport: serve(() => rewritten) };
    const get = [
      'client',
      'get',
      '-e',
      URL,
      '--no-discover',
      '--trust',
      honest.signer.vkey,
      '--heads',
      heads,
    ];
    expect((await runQed(get, { network })).exitCode).toBe(0);
    const flags = ['--report', report, '--heads', heads];
    expect(await compare(proofOf(honest, 40), rewritten, { flags })).toMatchObject(PROVEN);
    expect(readFileSync(report, 'utf8')).toContain(
      'verdict failed">Verification failed<p>The log has signed',
    );
  }));

it.each([
  ['is empty', ''],
  ['is other text', 'title\nand more\n'],
  ['is a long list', 'word\n'.repeat(4_000)],
  ['has only events', linesOf({ version: 1, eventDigest: '00' })],
  [
    'is evidence',
    JSON.stringify({
      format: 'qed-evidence/v2',
      kind: 'split-view',
      vkey: '',
      notes: [honest, rewritten].map((log) => noteOf(log, 9)),
    }),
  ],
])('is a usage error if the file %s', async (_name, file) => {
  expect(await compare(file, honest)).toMatchObject({ exitCode: 64, requests: [] });
});

it('rejects a damaged proof without asking the log', async () => {
  const damaged = proofOf(honest, 9).slice(0, -9);
  expect(await compare(damaged, honest)).toMatchObject({ ...failed('malformed'), requests: [] });
});

it('does not rewrite the file that it compares', async () => {
  expect((await compare(proofOf(honest, 9), honest, { flags: ['--refresh'] })).exitCode).toBe(64);
});
