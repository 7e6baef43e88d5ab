// Each row of the specification's table for a comparison of exports.
import { text as readText } from 'node:stream/consumers';
import { salted } from '../../../../client/audit-event.ts';
import { createClient } from '../../../../client/index-node.ts';
import { verifyFile } from '../../../../client/verify-file.ts';
import { concat, encodeUtf8 } from '../../../crypto/encoding.ts';
import { createCosigner } from '../../../crypto/signer.ts';
import { describeComparison } from '../../../../web/verifier/comparison/describe.ts';
import { comparisonReport } from '../../../../web/verifier/comparison/report.ts';
import {
  compareTexts,
  labelExport,
  matchesExport,
  NOW,
  rangeExport,
  trustAfter,
} from '../../../../../testutils/fixtures/reference-export.ts';
import { API_KEY, withMemoryServer } from '../../../../../testutils/fixtures/memory-server.ts';
import { savedText } from '../../../../../testutils/fixtures/saved-proof.ts';
import { keyOfSeed, NATIVE } from '../../../../../testutils/fixtures/signed-log.ts';
import {
  ReferenceLog,
  START,
  tenantKey,
  unhex,
  type ReferenceEvent,
} from '../../../../../testutils/reference/log.ts';
import { parseTrust } from '../../trust.ts';
import { formatLine } from '../format.ts';
import { compareSources, FILES_MAX, type ExportComparison } from './compare.ts';

const KEY = new ReferenceLog().signer.vkey;
const secondKey = () => new ReferenceLog('example.org/log/2', 2);
const LATER = { time: START + 3_600_000 };

/** Appends a batch for each letter, which is its payload and its label. */
function logOf(letters: string, log = new ReferenceLog(), more: Partial<ReferenceEvent> = {}): ReferenceLog {
  for (const payload of letters) log.append([{ payload, labels: [payload], ...more }]);
  return log;
}

/** Appends an event of another tenant, so that the log's signed time is later than any other. */
function later(log: ReferenceLog): ReferenceLog {
  log.append([{ payload: '-', tenant: 'other' }], LATER);
  return log;
}

const exportOf = (letters: string) => labelExport(logOf(letters));

/** The verdict, and the listed events of each kind, as in "failed, removed b". */
async function compare(texts: readonly string[], trusts = [KEY]): Promise<string> {
  const { status, isProof, differences, rejected } = await compareTexts(texts, trusts);
  if (rejected.length === 0) expect(isProof).toBe(status === 'failed');
  const listed = differences
    .filter(({ events }) => events.length > 0)
    .map(
      ({ kind, events }) =>
        `${kind} ${events
          .toSorted((a, b) => a.event.version - b.event.version)
          .map(({ event }) => event.text ?? '?')
          .join('')}`,
    );
  return [status, ...listed, ...rejected.map(({ name, check }) => `${name} ${check.code}`)].join(', ');
}

const describeTexts = async (...texts: string[]) => describeComparison(await compareTexts(texts, [KEY]));

const reportOf = (comparison: ExportComparison) => readText(comparisonReport(comparison, NOW));

describe('under one key', () => {
  it.each([
    ['abc', 'abcd', 'verified'],
    ['abcd', 'acd', 'failed, removed b'],
    ['abcd', 'acdxy', 'failed, removed b'],
    ['abcdef', 'ae', 'failed, removed bcdf'],
    ['abc', 'ab', 'failed, removed c'],
    ['abbbc', 'abc', 'failed, removed bb'],
    ['abc', 'abbc', 'failed, inserted b, rewritten c'],
    ['abc', 'axyzbcd', 'failed, inserted xyz, rewritten bc'],
    ['abc', 'axbc', 'failed, inserted x'],
    ['abc', 'axc', 'failed, removed b, inserted x'],
    ['abc', 'acb', 'failed, rewritten bc'],
  ])('%s and then %s is %s', async (before, after, expected) => {
    for (const order of ['asc', 'desc'] as const)
      expect(await compare([exportOf(before), labelExport(later(logOf(after)), { order })])).toBe(expected);
  });

  it('does not say that a tenant removed or inserted the events of one with another name', async () => {
    const files = [
      labelExport(logOf('ab', new ReferenceLog(), { tenant: 'acme' }), { tenant: 'acme' }),
      labelExport(later(logOf('xy', new ReferenceLog(), { tenant: 'globex' })), { tenant: 'globex' }),
    ];
    expect(await compare(files)).toBe('failed, missing ab, extra xy');
  });

  it('proves another entry at a version, even if neither file is complete', async () => {
    const files = [matchesExport(logOf('abc'), [1]), matchesExport(logOf('axcd'), [1])];
    expect(await compare(files)).toBe('failed, replaced b');
    expect(await compare(files, [])).toBe('incomplete, missing b');
  });

  it('proves an event that only the index has lost, whichever file is older', async () => {
    const log = logOf('a', logOf('ab'), { isUnindexed: true });
    const whole = rangeExport(log);
    const labelled = labelExport(log, { clauses: [['a']] });
    expect(await compare([whole, labelled])).toBe('failed, removed a, not-compared b');
    expect(await compare([labelled, whole])).toBe('failed, inserted a');
  });

  it('proves two roots of one size, although no exported event differs', async () => {
    const files = ['x', 'y'].map((letter) => labelExport(logOf(letter, logOf('ab'), { tenant: 'other' })));
    expect(await describeTexts(...files)).toMatchObject({
      status: 'failed',
      title: 'The log has signed two different histories',
    });
  });

  it('does not pass a log that is shorter at a later time', async () => {
    const longer = logOf('xy', logOf('ab'), { tenant: 'other' });
    const shorter = labelExport(later(logOf('ab')));
    expect(await compare([labelExport(longer), shorter])).toBe('incomplete');
    expect(await compare([labelExport(logOf('c', longer)), shorter])).toBe('incomplete, missing c');
  });

  it('names the event if the rebuilt log is backdated', async () => {
    expect(await compare([exportOf('abcd'), exportOf('acd')])).toBe('failed, removed b');
  });

  it('names the last event if a backdated log of the same size has a decoy', async () => {
    const original = logOf('ab');
    original.append([{ payload: 'c' }], LATER);
    expect(await compare([labelExport(original), exportOf('xab')])).toBe('failed, removed c, inserted x');
  });

  it('reads one removal as one if the other events were recorded again, with new salts', async () => {
    function recorded(...events: string[]): ReferenceLog {
      const log = new ReferenceLog();
      for (const [action, target] of events)
        log.append([{ payload: JSON.stringify({ ...salted({ action }), target }) }]);
      return log;
    }
    const { title, sections } = await describeTexts(
      labelExport(recorded('ax', 'ay', 'bx', 'by')),
      labelExport(later(recorded('ay', 'bx', 'by'))),
    );
    expect(title).toBe('1 event was removed');
    expect(sections[0]!.events[0]!.event.version).toBe(0);
  });

  it('does not ignore other content in a field named salt', async () => {
    const logWith = (letter: string) => logOf('a', undefined, { payload: `{"salt":"${letter.repeat(32)}"}` });
    const { title } = await describeTexts(labelExport(logWith('x')), labelExport(logWith('y')));
    expect(title).toBe('1 event was removed; 1 event was inserted');
  });

  it('does not pair other bytes with an equal digest, even if one file lacks them', async () => {
    const tenant = 'acme';
    const digest = NATIVE.hash.digest(encodeUtf8('a'));
    const rebuilt = await withMemoryServer(async ({ url, vkey }) => {
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
      await client.add(concat(encodeUtf8('qed blinding v2\0'), unhex(tenantKey(tenant)), digest));
      return readText(client.search('', { allTenants: true }).save());
    });
    for (const stored of [true, false]) {
      const original = logOf('a', undefined, { tenant, stored });
      expect(rebuilt).toContain(original.event(0).eventDigest);
      const { differences } = await compareTexts([labelExport(original, { tenant }), rebuilt], []);
      expect(differences.map(({ kind }) => kind)).toEqual(['missing', 'added']);
    }
  });
});

describe('order', () => {
  it('names the last event, with a hint and without proof, if the log is set back or the files are swapped', async () => {
    const files = [exportOf('abc'), exportOf('ab')];
    expect(await compare(files)).toBe('incomplete, missing c');
    expect((await describeTexts(...files)).paragraphs[0]).toMatch(
      /file0 has a later signed time.* swap them.* set back/,
    );
  });

  it('does not pass swapped files with the same events, under one key or two', async () => {
    for (const log of [new ReferenceLog(), secondKey()]) {
      const files = [labelExport(later(logOf('ab', log))), exportOf('ab')];
      expect(await compare(files, [KEY, log.signer.vkey])).toBe('incomplete');
      expect(await compare(files.toReversed(), [KEY, log.signer.vkey])).toBe('verified');
    }
  });

  it('reports a backdated rebuild beside the proof', async () => {
    const { title, paragraphs } = await describeTexts(labelExport(later(logOf('abc'))), exportOf('acdefg'));
    expect(title).toMatch(/^1 event was removed/);
    expect(paragraphs.join()).toMatch(/prove this.*Check the order/);
  });

  it('takes no order from the trust file, if the newest file ends before the event', async () => {
    const original = logOf('abc');
    const fresh = later(later(logOf('ab', secondKey())));
    const files = [labelExport(original), labelExport(fresh, { to: 1 })];
    expect(await compare(files, [KEY, trustAfter(fresh.signer.vkey, original, 3)])).toBe(
      'incomplete, not-compared c',
    );
  });

  it.each([
    ['a', 'ab', 'abc', 'verified'],
    ['abc', 'acde', 'acdef', 'failed, removed b'],
  ])('takes the earlier files %s and %s in either order', async (one, other, newest, expected) => {
    expect(await compare([one, other, newest].map(exportOf))).toBe(expected);
    expect(await compare([other, one, newest].map(exportOf))).toBe(expected);
  });

  it('keeps the proof of two earlier files if the newest has another key', async () => {
    const { title } = await describeTexts(
      exportOf('abc'),
      exportOf('acd'),
      labelExport(logOf('acde', secondKey())),
    );
    expect(title).toBe('The log has signed two different histories; 1 event is not in the newest file');
  });

  it('says whose statement the order is, and repeats it in the command of a report', async () => {
    const report = await reportOf(await compareTexts([exportOf('abc'), '', exportOf('ab')], [KEY]));
    expect(report).toContain('The person who made this comparison states that file2 is the newest');
    expect(report).toContain('qed verify file0 file1 file2 ');
  });

  it('says which file stands in for a newest one that cannot be read', async () => {
    const { status, paragraphs } = await describeTexts(exportOf('a'), exportOf('ab'), '');
    expect(status).toBe('incomplete');
    expect(paragraphs.join()).toContain('file1 stands in');
  });
});

describe('payloads', () => {
  it('does not call routine expiry a removal', async () => {
    const log = logOf('abc', undefined, { lifetime: 60_000 });
    const before = labelExport(log);
    for (const row of log.rows) row.isDeleted = true;
    expect(await describeTexts(before, labelExport(later(log)))).toMatchObject({
      status: 'partial',
      title: '3 events have expired',
      paragraphs: [expect.stringContaining('do not show legal holds or longer lifetimes')],
    });
  });

  describe('of an event that was logged again', () => {
    /** Logs a, b and c, where only b may have a lifetime. */
    const logWith = (b: Partial<ReferenceEvent>, log = new ReferenceLog()) =>
      logOf('c', logOf('b', logOf('a', log), b));
    function expire(log: ReferenceLog): string {
      log.rows[1]!.isDeleted = true;
      return labelExport(later(log));
    }

    it.each([{}, { lifetime: 60_001 }])('does not call a shorter lifetime than %j an expiry', async (b) => {
      const before = labelExport(logWith(b));
      expect(await compare([before, expire(logWith({ lifetime: 60_000 }))])).toBe('failed, shortened b');
      const other = logWith({ lifetime: 60_000 }, secondKey());
      expect(await compare([before, expire(other)], [KEY, other.signer.vkey])).toBe(
        'incomplete, shortened b',
      );
    });

    it('names both expiry dates, also beside a removal, and before the content is gone', async () => {
      const rebuilt = later(logOf('b', logOf('a'), { lifetime: 172_800_000 }));
      const { title, sections } = await describeTexts(labelExport(logWith({})), labelExport(rebuilt));
      expect(title).toBe('1 event was removed; 1 event was logged again with an earlier expiry date');
      expect(sections[1]!.events[0]!.note).toBe(
        'Expiry date: none in file0, 2023-11-16 22:13:21 UTC in file1.',
      );
    });

    it('reports an expiry if the first expiry date has passed too', async () => {
      const before = labelExport(logWith({ lifetime: 60_000 }));
      const rebuilt = logWith({ lifetime: 60_000, labels: ['other'] });
      expect(await compare([before, expire(rebuilt)])).toMatch(/^failed, .*expired b$/);
    });

    it('reports an erasure, whatever the lifetime', async () => {
      const rebuilt = logWith({ lifetime: 172_800_000 });
      rebuilt.erase(1);
      expect(await compare([labelExport(logWith({})), labelExport(rebuilt)])).toBe('failed, erased b');
    });
  });

  it('shows erased and expired events from the older file', async () => {
    const log = logOf('abc', undefined, { lifetime: 60_000 });
    const before = labelExport(log);
    log.erase(0);
    log.rows[1]!.isDeleted = true;
    const after = labelExport(log);
    expect(await compare([before, after])).toBe('partial, erased a, expired b');
    const { title, sections } = await describeTexts(before, after);
    expect([title, ...sections.map(({ events }) => events[0]!.note)]).toEqual([
      '1 event was removed (1 erased); 1 event has expired',
      'Erased at 2023-11-14 22:13:23 UTC. Stated reason: "request". Shown from file0.',
      'Expired at 2023-11-14 22:14:21 UTC. Shown from file0.',
    ]);
    const last = labelExport(later(log));
    expect(await compare([after, last])).toBe('verified');
    expect(await compare([before, after, last])).toBe('partial, erased a, expired b');
  });

  it('reports an erasure in the export of an earlier snapshot', async () => {
    const log = logOf('abc');
    const before = rangeExport(log, 0, 1);
    log.erase(0);
    expect(await compare([before, rangeExport(log, 0, 1, 1)])).toBe('incomplete, erased a');
    expect(await compare([rangeExport(log, 0, 1, 1), before])).toBe('partial, erased a');
  });

  it('reports a withheld payload, also in a file that need not have it', async () => {
    const log = logOf('abc');
    log.rows[1]!.isDeleted = true;
    for (const newer of [labelExport(log), matchesExport(log, [0, 1])])
      expect(await compare([exportOf('ab'), newer])).toBe('incomplete, withheld b');
  });

  it('names an event of which a rebuilt log has kept only the digest', async () => {
    const rebuilt = logOf('b', logOf('a'), { stored: false });
    expect(await compare([exportOf('ab'), labelExport(rebuilt)])).toBe('failed, withheld b');
  });
});

describe('coverage', () => {
  const log = logOf('abca');

  it.each([
    [{ limit: 2, order: 'asc' }, 'c'],
    [{ limit: 2 }, 'ab'],
    [{ limit: 0 }, 'abc'],
    [{ from: 1, to: 1 }, 'ac'],
    [{ since: START + 1 }, 'a'],
    [{ clauses: [['a', 'c']] }, 'b'],
    [{ clauses: [['a'], ['c']] }, 'abc'],
    [{ clauses: [['qed:erasure']] }, 'abc'],
  ] as const)('a newer export with %j leaves %s not compared', async (query, letters) => {
    expect(await compare([exportOf('abc'), labelExport(log, query)])).toBe(
      `incomplete, not-compared ${letters}`,
    );
  });

  it('takes no coverage from a file of matches', async () => {
    expect(await compare([exportOf('abc'), matchesExport(log, [0, 2])])).toBe('incomplete, not-compared b');
  });

  it('does not accuse the log with the empty export of an invented tenant', async () => {
    const empty = labelExport(log, { tenant: 'invented' });
    expect(await compare([exportOf('abc'), empty])).toBe('incomplete, missing abc');
    expect(await compare([rangeExport(log), empty])).toBe('incomplete, not-compared abca');
  });

  it('does not pass without an event to compare', async () => {
    expect(await compare([labelExport(logOf('a'), { clauses: [['x']] }), labelExport(log)])).toBe(
      'incomplete',
    );
  });
});

describe('keys', () => {
  const older = exportOf('abc');
  const continued = logOf('abcd', secondKey());
  const revoked = trustAfter(KEY, continued, 3, true);

  it('passes a change of key, also after a revocation', async () => {
    for (const trusts of [[KEY, continued.signer.vkey], [trustAfter(KEY, continued, 3)], [revoked]])
      expect(await compare([older, labelExport(continued)], trusts)).toBe('verified');
  });

  it('names an event that was removed, and logged again later under a new key', async () => {
    const relogged = labelExport(logOf('abxyzc', secondKey()));
    expect(await compare([older, relogged], [KEY, continued.signer.vkey])).toBe(
      'incomplete, extra xyz, rewritten c',
    );
  });

  it('does not pass if either key is only named by its file', async () => {
    for (const key of [KEY, continued.signer.vkey])
      expect(await compare([older, labelExport(continued)], [key])).toBe('incomplete');
  });

  it('takes neither success nor proof from a key that any trust file has revoked', async () => {
    for (const trusts of [[revoked], [KEY, revoked]]) {
      expect(await compare([exportOf('ab'), older], trusts)).toBe('incomplete');
      expect(await compare([older, exportOf('acd')], trusts)).toBe('incomplete, missing b');
    }
  });

  it('does not tell the reader of a report to trust a revoked key', async () => {
    const report = await reportOf(await compareTexts([older, exportOf('acd')], [KEY, revoked]));
    expect(report).toContain('<pre>qed verify file0 file1 --trust TRUST_FILE</pre>');
  });

  it('takes a proof from the key of an anchor only if that covers the file', async () => {
    const anchor = (version: number) =>
      formatLine({
        anchor: continued.signedSnapshot(version),
        consistency: continued.consistency(Math.min(version, 2), Math.max(version, 2)),
      });
    const rebuilt = labelExport(logOf('acde', secondKey()));
    expect(await compare([older + anchor(3), rebuilt], [revoked])).toBe('failed, removed b');
    expect(await compare([older + anchor(0), rebuilt], [revoked])).toBe('incomplete, missing b');
  });

  it('names a lost event, although the recovered log has the earlier signed time', async () => {
    const recovered = logOf('ab', secondKey());
    const trust = trustAfter(KEY, recovered, 2);
    expect(await compare([older, labelExport(recovered)], [KEY, trust])).toBe('incomplete, missing c');
  });

  it('does not pass a shorter, later log whose key the trust file lists as the earlier one', async () => {
    const original = logOf('c', logOf('xy', logOf('ab'), { tenant: 'other' }));
    const shortened = later(logOf('ab', secondKey()));
    const trust = trustAfter(shortened.signer.vkey, original, 4);
    expect(await compare([labelExport(original), labelExport(shortened)], [trust])).toBe(
      'incomplete, missing c',
    );
  });

  it('warns of an unconfirmed key, also if a damaged file fails the comparison', async () => {
    const forged = logOf('abc', secondKey());
    forged.erase(0);
    const { status, paragraphs } = await describeTexts(older, labelExport(forged), older.slice(0, -9));
    expect(status).toBe('failed');
    expect(paragraphs.join()).toContain('Anyone can make a file');
  });

  it.each([false, true])('keeps a single lost export genuine; revoked: %s', async (isRevoked) => {
    const trust = trustAfter(KEY, continued, 2, isRevoked);
    const { verdict } = await verifyFile(older, { allowIncomplete: true }, trust, NATIVE);
    expect(verdict.status).toBe('incomplete');
    expect(verdict.checks[0]!.message).toMatch(
      /old signing key .* signed these events, .* declared version 2 lost/,
    );
    expect(verdict.checks[0]!.message.includes('thief')).toBe(isRevoked);
  });

  it('keeps the proof under the old key if the operator then declares a recovery', async () => {
    const trust = trustAfter(KEY, continued, 1);
    expect(await compare([older, exportOf('acd')], [trust])).toBe('failed, removed b');
  });

  it('names the event if the trust file disowns the older checkpoint', async () => {
    const doctored = logOf('acd', secondKey());
    expect(await compare([older, labelExport(doctored)], [trustAfter(KEY, doctored, 3)])).toBe(
      'incomplete, missing b',
    );
  });

  it('needs the quorum of any trust file for success, but not for proof', async () => {
    const policy = `log ${KEY}\nwitness w ${createCosigner('w', keyOfSeed(9)).vkey}\nquorum w\n`;
    expect(await compare([older, exportOf('abcd')], [KEY, policy])).toBe('incomplete');
    expect(await compare([older, exportOf('acd')], [policy])).toBe('failed, removed b');
  });
});

describe('several files', () => {
  it.each([
    [['a', 'ab', 'abc'], 'verified'],
    [['abc', 'abcd', 'acdef', 'acdefg'], 'failed, removed b'],
    [['abc', 'acde', 'abcde'], 'failed, inserted b'],
    [['ab', 'axb', 'axbc'], 'failed, inserted x, rewritten b'],
  ])('%j is %s', async (logs, expected) => {
    expect(await compare(logs.map(exportOf))).toBe(expected);
  });

  it('says of an event that only the middle file lacks that it was removed and put back', async () => {
    const { paragraphs, sections } = await describeTexts(...['abc', 'acde', 'abcde'].map(exportOf));
    expect(sections[0]!.events[0]!.note).toBe('In file0 and file2, but missing from file1.');
    expect(paragraphs.join()).toContain('If you saved file0 before file1, it was removed and later put back');
    expect((await describeTexts(...['a', 'acde', 'abcde'].map(exportOf))).paragraphs.join()).not.toContain(
      'put back',
    );
  });

  it('does not call a genuine file damaged if another tenant was expected', async () => {
    const text = describeComparison(await compareTexts(['a', 'ab'].map(exportOf), [KEY], { tenant: 'typo' }));
    expect(text).toMatchObject({ status: 'failed', title: '2 files do not match the query' });
    expect(text.files[0]!.summary).toBe('Does not match the query');
  });

  it('suggests that the same file was chosen twice', async () => {
    expect((await describeTexts(exportOf('a'), exportOf('a'))).paragraphs[0]).toContain('one export twice');
  });

  it('counts each event once, and needs only the newest file to cover it', async () => {
    const files = [exportOf('ab'), labelExport(logOf('abc'), { limit: 2 }), exportOf('abcd')];
    expect(await describeTexts(...files)).toMatchObject({
      status: 'verified',
      title: '3 events are unchanged',
    });
  });

  it.each([
    ['failed', 'payload-mismatch', exportOf('a').replace('"event":"a"', '"event":"x"')],
    ['incomplete', 'option-malformed', ''],
    ['incomplete', 'option-malformed', savedText('snapshot', {}, logOf('a').signedSnapshot())],
    [
      'incomplete',
      'vkey-unknown',
      labelExport(logOf('a', secondKey())).replace(/"vkey":"[^"]+"/, '"vkey":null'),
    ],
    ['incomplete', 'bad-request', exportOf('a').replace('"labels":[]', '"labels":[[""]]')],
  ])('is %s with a file that is %s, and compares the others', async (status, code, file) => {
    expect(await compare([file, exportOf('ab'), exportOf('abc')])).toBe(`${status}, file0 ${code}`);
    expect(await compare([file, exportOf('abc'), exportOf('acd')])).toBe(`failed, removed b, file0 ${code}`);
  });
});

describe('limits', () => {
  const context = { trusts: [parseTrust(KEY)], expected: {}, primitives: NATIVE, now: NOW };
  /** Each reading gets the next text. */
  const source = (...texts: string[]) => ({ name: 'file', read: () => texts.shift()! });

  it.each([1, FILES_MAX + 1])('refuses %d files', async (count) => {
    await expect(compareTexts(Array<string>(count).fill(''), [KEY])).rejects.toThrow('takes 2 to');
  });

  it('bounds the events of all files together, and reads each once if nothing differs', async () => {
    const run = (eventsMax: number) =>
      compareSources([source(exportOf('ab')), source(exportOf('abc'))], { ...context, eventsMax });
    expect(await run(5)).toMatchObject({ status: 'verified' });
    expect(await run(4)).toMatchObject({ status: 'incomplete' });
  });

  it('shows no event of a file that has changed since it was verified', async () => {
    const sources = [source(exportOf('abc'), exportOf('axc')), source(exportOf('acd'))];
    await expect(compareSources(sources, context)).rejects.toThrow('has changed');
  });

  it('lets a reader abort', async () => {
    const read = () => ({
      [Symbol.iterator](): Iterator<string> {
        throw new Error('aborted');
      },
    });
    await expect(compareSources([{ name: 'file', read }, source('')], context)).rejects.toThrow('aborted');
  });

  it('counts all differing events, but keeps only some', async () => {
    const log = new ReferenceLog();
    log.append(['a', 'b', 'c'].map((letter) => ({ payload: letter.repeat(4 * 1024 * 1024) })));
    const { differences } = await compareTexts([rangeExport(log), matchesExport(log, [])], [KEY]);
    expect(differences.map(({ count, events, versions }) => [count, events.length, versions])).toEqual([
      [3, 2, [[0, 1, 2], []]],
    ]);
  });

  it('reports every differing event of several files, and reads them from any position', async () => {
    const log = new ReferenceLog();
    const payloads = Array.from({ length: 1_003 }, (_, at) => `event-${at}`);
    log.append(payloads.map((payload) => ({ payload })));
    const files = [rangeExport(log, 0, 599), rangeExport(log, 600), matchesExport(log, [])];
    const comparison = await compareTexts(files, [KEY]);
    expect((await reportOf(comparison)).match(/(?<=<pre>)event-\d+/g)).toEqual(payloads);
    for (const start of [1, 600, 1_002]) {
      const read = [];
      for await (const batch of comparison.differences[0]!.readFrom(start)) read.push(...batch);
      expect(read.map(({ event }) => event.text)).toEqual(payloads.slice(start));
    }
  });

  it('reports the events that were logged again after the removed one, and no later ones', async () => {
    const report = await reportOf(await compareTexts([exportOf('abc'), exportOf('acd')], [KEY]));
    expect(report.match(/(?<=<pre>)\w(?=<)/g)).toEqual(['b', 'c']);
  });

  it('escapes what others have written in the report', async () => {
    const log = logOf('a', undefined, { payload: '<script>', tenant: '<script>' });
    const sources = [labelExport(log, { tenant: '<script>' }), exportOf('xy')].map((text) => ({
      name: '<script>\u202e',
      read: () => text,
    }));
    const report = await reportOf(await compareSources(sources, context));
    expect(report).toContain('&lt;script&gt;');
    expect(report).not.toMatch(/<script|\u202e/);
  });
});
