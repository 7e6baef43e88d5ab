// Tests that saved proofs (JSON and C2SP tlog-proof) verify, and that modified ones do not.
import { text as readText } from 'node:stream/consumers';
import { splitView } from '../core/verify/evidence/evidence.ts';
import { thresholdPolicy } from '../core/crypto/policy.ts';
import { codeOf } from '../../testutils/fixtures/error-code.ts';
import { logTransport, digestOf } from '../../testutils/fakes/log-transport.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { refusalOf } from '../../testutils/fixtures/refusal.ts';
import { NATIVE, witness } from '../../testutils/fixtures/signed-log.ts';
import { createClient } from './client.ts';
import { formatTlogProof, parseTlogProof } from '../core/verify/saved/tlog-proof.ts';
import { linesOf, verifySaved } from '../../testutils/fixtures/saved-proof.ts';
import { declaredVkey } from '../core/verify/saved/format.ts';
import { verifyFile } from './verify-file.ts';

const log = logTransport();
for (let i = 0; i < 9; i++) log.log(`event ${i}`);
const { trust, vkey } = log;
const client = createClient({
  endpoints: ['http://log.example'],
  trust,
  primitives: NATIVE,
  transport: log.transport,
});
const outsider = logTransport({ seed: 2 }).trust;

describe('a saved proof', () => {
  it('is not verified against an expectation that would be ignored', async () => {
    const there = await (await client.membership({ payload: 'event 3' })).save();
    const expected: object = { event: 'never logged' };
    await expect(verifyFile(there, expected, trust)).rejects.toThrow('unknown option "event"');
  });

  it.each([
    { since: '2026-03-01' },
    { until: '2026-03-01' },
    { since: '2026-03-02', until: '2026-03-01' },
    { since: '2026-03-01T12:00:00Z', until: '2026-03-02' },
  ])('is not verified against the period %j', async (period) => {
    const file = await (await client.snapshot()).save();
    expect(await refusalOf(() => verifyFile(file, period, trust))).toContain(
      'option-malformed: since and until must be the first and last UTC day',
    );
  });

  it('verifies offline', async () => {
    const there = await (await client.membership({ payload: 'event 3' })).save();
    expect(verifySaved(there, {}, trust, NATIVE)).toMatchObject({
      exists: true,
      version: 3,
      queryVersion: 8,
    });
    expect(verifySaved(there, { eventDigest: digestOf('event 3'), version: 2 }, trust)).toMatchObject({
      exists: false,
    });
    const absent = await (await client.membership({ payload: 'no' }, { tenant: null })).save();
    expect(verifySaved(absent, {}, trust, NATIVE)).toMatchObject({ exists: false, version: null });
    const grown = await (await client.incremental(2, 7)).save();
    const increment = verifySaved(grown, {}, trust, NATIVE);
    expect(increment).toMatchObject({
      start: { version: 2 },
      snapshot: { version: 7 },
    });
    const state = await (await client.snapshot(4)).save();
    expect(verifySaved(state, {}, trust, NATIVE)).toMatchObject({ snapshot: { version: 4 } });
    expect(declaredVkey(state)).toBe(vkey);
  });

  it('is rejected for another query or log, or after modification', async () => {
    const text = await (await client.membership({ payload: 'event 3' })).save();
    const edit = (from: string | RegExp, to: string) => text.replace(from, to);
    const cases: [string, Parameters<typeof verifySaved>[1], typeof trust, string][] = [
      [text, { eventDigest: digestOf('event 4') }, trust, 'query-mismatch'],
      [text, { version: 9 }, trust, 'query-mismatch'],
      [text, {}, outsider, 'note-unsigned'],
      [edit('qed-proof/v3', 'qed-proof/v1'), {}, trust, 'proof-malformed'],
      [edit('"membership"', '"snapshot"'), {}, trust, 'proof-malformed'],
      [edit('"membership"', '"toString"'), {}, trust, 'proof-malformed'],
      [edit('"exists":true', '"exists":false'), {}, trust, 'proof-malformed'],
      [edit(/"version":8\}/, '"version":-1}'), {}, trust, 'proof-malformed'],
      [edit(/"historyDigest":"../, '"historyDigest":"00'), {}, trust, 'snapshot-mismatch'],
      ['null', {}, trust, 'option-malformed'],
      ['', {}, trust, 'option-malformed'],
    ];
    for (const [bundle, requested, log, code] of cases) {
      expect(codeOf(() => verifySaved(bundle, requested, log, NATIVE))).toBe(code);
    }
  });

  it('is rejected when spliced from two incremental proofs', async () => {
    const one = await (await client.incremental(2, 7)).save();
    const two = await (await client.incremental(3, 7)).save();
    expect(
      codeOf(() => verifySaved(linesOf(one).with(1, linesOf(two)[1]!).join(''), {}, trust, NATIVE)),
    ).toBe('query-mismatch');
  });
});

describe('a refresh', () => {
  /** A client without a head, of another log with the same key. */
  function clientOfLog(size: number, prefix = 'event') {
    const other = logTransport();
    for (let i = 0; i < size; i++) other.log(`${prefix} ${i}`);
    // The transport keeps the true history, and so can prove that a truncated log is a prefix of
    // it.
    const transport: typeof log.transport = (...request) =>
      (request[1].endsWith('/proofs/incremental') ? log : other).transport(...request);
    return createClient({ endpoints: ['http://log.example'], trust, primitives: NATIVE, transport });
  }

  it('fails if the log has become shorter than the file', async () => {
    const file = await (await client.membership({ payload: 'event 8' })).save();
    expect(await readText(clientOfLog(9).refresh(file))).toContain('"anchor"');
    expect(await refusalOf(() => readText(clientOfLog(8).refresh(file)))).toMatch(
      /^consistency-mismatch: .*version 7.*version 8/,
    );
  });

  it('is refused for evidence', async () => {
    const one = await client.snapshot();
    const other = await clientOfLog(9, 'forked').snapshot();
    const file = JSON.stringify(splitView(trust.log, one.checkpoint, other.checkpoint));
    expect((await verifyFile(file, {}, trust, NATIVE)).content.kind).toBe('evidence');
    expect(await refusalOf(() => readText(client.refresh(file)))).toBe(
      'bad-request: evidence cannot be refreshed',
    );
  });
});

describe('a tlog-proof', () => {
  const eventDigest = digestOf('event 5');
  const proofText = async (): Promise<string> => (await client.membership({ eventDigest })).saveTlogProof();

  it('conforms to the standard and verifies', async () => {
    const text = await proofText();
    expect(text).toMatch(
      /^c2sp\.org\/tlog-proof@v1\nextra [A-Za-z0-9+/]{140}\nindex 5\n(?:[A-Za-z0-9+/]{43}=\n){4}\nexample\.org\/log\n9\n/,
    );
    expect(formatTlogProof(parseTlogProof(text))).toBe(text);
    expect(verifySaved(text, { eventDigest }, trust, NATIVE)).toMatchObject({ version: 5, size: 9 });
    expect(verifySaved(text, { eventDigest }, trust)).toMatchObject({ version: 5, size: 9 });
  });

  it('does not exist for an absence', async () => {
    await expect(
      (await client.membership({ payload: 'no' }, { tenant: null })).saveTlogProof(),
    ).rejects.toThrow('non-membership');
  });

  it('is rejected for another event, another log, or too few cosigners', async () => {
    const text = await proofText();
    expect(codeOf(() => verifySaved(text, { eventDigest: digestOf('event 6') }, trust, NATIVE))).toBe(
      'history-mismatch',
    );
    expect(codeOf(() => verifySaved(text, { eventDigest }, outsider, NATIVE))).toBe('note-unsigned');
    const wanting = { ...trust, policy: thresholdPolicy([witness(3).verifier], 1) };
    expect(codeOf(() => verifySaved(text, { eventDigest }, wanting, NATIVE))).toBe('cosignatures-missing');
    expect(codeOf(() => verifySaved(text, { eventDigest: new Uint8Array(31) }, trust))).toBe(
      'digest-malformed',
    );
  });

  it('is rejected with any one character changed, dropped or added', async () => {
    const text = await proofText();
    const seed = 20_261_120;
    const random = seededRandom(seed);
    const accepted: string[] = [];
    for (let at = 0; at < text.length; at++) {
      const other = random.pick(Array.from('0aZ+/= \n—').filter((character) => character !== text[at]));
      for (const altered of [
        text.slice(0, at) + other + text.slice(at + 1),
        text.slice(0, at) + text.slice(at + 1),
        text.slice(0, at) + other + text.slice(at),
      ]) {
        if (altered === text) continue;
        const code = codeOf(() => verifySaved(altered, { eventDigest }, trust, NATIVE));
        if (code === 'accepted') accepted.push(`seed ${seed}, at ${at}: ${JSON.stringify(altered)}`);
      }
    }
    expect(accepted).toEqual([]);
  });
});
