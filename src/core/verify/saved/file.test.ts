// Files with valid signatures and inclusion proofs that claim more than those prove.
import { codeOf, outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { savedMembership, savedText, verifySaved } from '../../../../testutils/fixtures/saved-proof.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../../testutils/reference/balloon.ts';
import { blind, hex, tenantKey, unhex } from '../../../../testutils/reference/log.ts';
import { sampleLog, tenantJson, VKEY } from '../../../../testutils/vectors/cases.ts';
import { readVectorFile } from '../../../../testutils/vectors/files.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type ChainRequest } from '../../protocol/proofs/chain-query.ts';
import { type ListedEntryJson } from '../../protocol/proofs/listed-entry.ts';
import { EVIDENCE_BYTES_MAX, splitView } from '../evidence/evidence.ts';
import { END_OF_MATCHES } from '../queries/matches.ts';
import { splitLines } from './format.ts';
import { type Expected } from './kind.ts';

const MALFORMED = 'proof-malformed: the proof is malformed:';
const UNKNOWN_FORMAT = `${MALFORMED} the file is not qed-proof/v3, a tlog-proof or evidence`;
const NOT_A_PROOF = 'option-malformed: the file is not a saved proof, an export, a tlog-proof or evidence';
const ONLY_EVENTS = 'option-malformed: the file has events, but no proof';

const log = sampleLog();
const head = log.signedSnapshot();
const verify = (file: string, expected: Expected = {}) => outcomeOf(() => verifySaved(file, expected, VKEY));

/** The lines of a file that proves only the inclusion of these pages. */
const included = (...pages: ListedEntryJson[][]): object[] => [
  ...pages.map((matches) => ({ response: { matches, history: log.inclusion(matches) } })),
  { response: END_OF_MATCHES },
];

it.each(readVectorFile('saved').cases)(
  'judges the saved vector: $why',
  ({ file, trust, code = 'accepted' }) => {
    expect(codeOf(() => verifySaved(file, {}, trust))).toBe(code);
  },
);

describe('any file', () => {
  it.each([
    ['is empty', '', 'option-malformed: the file is empty'],
    ['is other JSON', '{}\n', NOT_A_PROOF],
    ['is a proof with a damaged first line', savedText('snapshot', {}, head).slice(0, 40), UNKNOWN_FORMAT],
    ['is a checkpoint', head.checkpoint, 'option-malformed: the file is a checkpoint, not a proof'],
    ['has an event that imitates a proof', '{"format":"qed-proof/v3","qed.version":"1"}\n', ONLY_EVENTS],
    [
      'has the signed states of the viewer',
      `${JSON.stringify({ state: 'remembered', 'qed.checkpoint': head.checkpoint })}\n`,
      'option-malformed: the file has signed checkpoints, but no proof',
    ],
    ['has only events', '{"version":1}\n', ONLY_EVENTS],
    ['is of an unknown kind', savedText('constructor', {}, head), `${MALFORMED} its kind is unknown`],
  ])('is rejected if it %s', (_name, file, outcome) => expect(verify(file)).toBe(outcome));

  it('is rejected if it is evidence beyond the size limit', () => {
    const fork = log.signer.signCheckpoint({ size: log.last + 1, root: new Uint8Array(32) });
    const evidence = JSON.stringify(splitView(log.signer.verifier, head.checkpoint, fork));
    expect(verify(`${evidence}\n `)).toBe('accepted');
    expect(verify(`${evidence}\n`.padEnd(EVIDENCE_BYTES_MAX + 1))).toBe(UNKNOWN_FORMAT);
  });

  it('is damaged if it is not UTF-8, but only if it starts like a proof', async () => {
    const read = (start: string) =>
      splitLines([start.slice(0, 5), start.slice(5), Uint8Array.of(0xff, 10)]).next();
    await expect(read('{"format":"qed-proof/v3"')).rejects.toMatchObject({ code: 'proof-malformed' });
    await expect(read('%PDF-1.7')).rejects.toMatchObject({ code: 'option-malformed' });
  });

  it('is rejected if a line exceeds 64 MiB', async () => {
    const chunks = new Array<string>(64).fill('{"format":"qed-proof/v3"'.padEnd(2 ** 20));
    const firstLength = async (file: string[]) => (await splitLines(file).next()).value?.length;
    expect(await firstLength(chunks)).toBe(64 * 2 ** 20);
    await expect(firstLength([...chunks, 'x'])).rejects.toMatchObject({
      code: 'proof-malformed',
      message: 'the proof is malformed: a line is too long',
    });
  });
});

it("proves the absence of a tenant's event only with the tenant key", () => {
  const eventDigest = digestOf('absent');
  const blinded = unhex(blind(hex(eventDigest), 'acme'));
  const file = savedMembership(signedLog([[digestOf('a')]]).membership(blinded));
  const tenant = { name: 'acme', key: unhex(tenantKey('acme')) };
  expect(verify(file, { eventDigest, tenant })).toBe('accepted');
  expect(verify(file, { eventDigest, tenant: 'acme' })).toBe(
    "tenant-key-missing: cannot verify the membership of a tenant's event without the tenant key",
  );
});

it('refuses to blind a digest again that the file is already for', () => {
  const eventDigest = unhex(blind(hex(digestOf('absent')), 'acme'));
  const file = savedMembership(signedLog([[digestOf('a')]]).membership(eventDigest));
  const tenant = { name: 'acme', key: unhex(tenantKey('acme')) };
  expect(verify(file, { eventDigest, tenant })).toBe(
    'bad-request: cannot verify the tenant: the proof is for the digest as given',
  );
});

describe('a file of matches', () => {
  const fileOf = (...pages: ListedEntryJson[][]) =>
    savedText('matches', { query: '*', order: 'asc' }, head, ...included(...pages));

  it('cannot repeat or reorder events', () => {
    expect(verify(fileOf([log.event(1)], [log.event(3)]))).toBe('accepted');
    for (const before of [3, 4])
      expect(verify(fileOf([log.event(before)], [log.event(3)]))).toBe(
        `${MALFORMED} version 3 is repeated or out of order`,
      );
  });

  it('cannot call an event erased', () => {
    const event = log.event(3, 'headers');
    expect(verify(fileOf([event]))).toBe('accepted');
    expect(verify(fileOf([{ ...event, erasedBy: 10 }]))).toBe(`${MALFORMED} a match has an erasure`);
  });
});

describe('a proof of erasure', () => {
  const fileOf = (...pages: ListedEntryJson[][]) => savedText('erasure', {}, head, ...included(...pages));

  it('has erasures, and nothing else', () => {
    expect(verify(fileOf([log.event(10), log.event(11)]))).toBe('accepted');
    expect(verify(fileOf())).toBe(`${MALFORMED} the file has no erasure`);
    for (const event of [log.event(1), log.event(10, 'headers')])
      expect(verify(fileOf([event]))).toBe(
        `erasure-mismatch: version ${event.version} is not proven to be an erasure`,
      );
  });

  it('may say how its events were selected', () => {
    const saying = (selectedBy: unknown) =>
      savedText('erasure', { selectedBy }, head, ...included([log.event(10)]));
    for (const known of ['scan', 'index', 'node']) expect(verify(saying(known))).toBe('accepted');
    for (const other of [true, null, 'toString', ['scan']])
      expect(verify(saying(other))).toBe(`${MALFORMED} selectedBy is not scan, index or node`);
  });

  it('must not disclose the tenant key', () => {
    const disclosing = { ...log.event(11), tenant: tenantJson('acme')! };
    expect(verify(fileOf([disclosing]))).toBe(`${MALFORMED} an erasure has a tenant key`);
  });
});

describe('a saved range', () => {
  const { signedSnapshot: _head, ...response } = log.list(10, 2);

  it('cannot be empty', () => {
    expect(verify(savedText('range', { from: 2, to: 1 }, head))).toBe(`${MALFORMED} the range is empty`);
  });

  it('cannot extend beyond its snapshot', () => {
    const upTo = (to: number) => savedText('range', { from: 10, to }, head, { response });
    expect(verify(upTo(11))).toBe('accepted');
    expect(verify(upTo(12))).toBe('query-mismatch: the snapshot ends before version 12');
  });
});

describe('a saved label query', () => {
  function fileOf(label: string, chain: ChainRequest): string {
    const { signedSnapshot, ...response } = log.chain(chain);
    const unbounded = { from: null, to: null, since: null, until: null, order: 'desc', limit: null };
    const request = { labels: [[label]], tenant: tenantJson(chain.tenant) ?? null, ...unbounded };
    return savedText('label', request, signedSnapshot, { response });
  }

  it('cannot hide the system events of the whole log by naming a tenant', () => {
    const kind = KIND['tenant-secret'];
    expect(verify(fileOf('qed:tenant-secret', { kind }))).toBe('accepted');
    expect(verify(fileOf('qed:tenant-secret', { kind, tenant: 'acme' }))).toBe(
      `${MALFORMED} tenant does not apply to this chain`,
    );
  });

  it('proves no period unless it selects one', () => {
    const label = 'qed:erasure';
    const since = '2026-03-01';
    const until = '2026-03-31';
    const file = fileOf(label, { kind: KIND.erasure });
    expect(verify(file, { label })).toBe('accepted');
    expect(verify(file, { label, since, until })).toMatch(
      /^result-incomplete: .* does not select whole UTC days/,
    );
  });

  it('answers only for its own tenant', () => {
    const file = fileOf('qed:erasure', { kind: KIND.erasure, tenant: 'acme' });
    const verifyFor = (tenant?: string) => verify(file, { label: 'qed:erasure', tenant });
    expect(verifyFor('acme')).toBe('accepted');
    expect(verifyFor('globex')).toBe('query-mismatch: the proof is for another tenant');
    const withKey = (name: string, key: string) =>
      verify(file, { tenant: { name, key: unhex(tenantKey(key)) } });
    expect(withKey('acme', 'acme')).toBe('accepted');
    expect(withKey('acme', 'globex')).toMatch(/^tenant-unproven: .* another tenant key for "acme"/);
    expect(withKey('globex', 'acme')).toBe('query-mismatch: the proof is for another tenant');
    expect(verifyFor()).toMatch('tenant-unproven: could not verify: the file is for the tenant "acme"');
  });
});
