// File type detection and offline verification.
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../client/client.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { splitView } from '../../verify/evidence/evidence.ts';
import { parseMembership } from '../../protocol/proofs/proof.ts';
import { formatMembershipBundle } from '../../client/saved-proof.ts';
import { formatTlogProof, tlogProofOf } from '../../verify/saved/tlog-proof.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import {
  SNIFF_CHARS,
  verifySavedFile,
  detectFileKind,
  type SavedFile,
  type FileReport,
} from './verify-file.ts';

const log = signedLog([[digestOf('a'), digestOf('b')], [digestOf('c')]]);
const fork = signedLog([[digestOf('a'), digestOf('b')], [digestOf('x')]]);
const otherLog = signedLog([[digestOf('a')]], { seed: 2, origin: 'example.org/other' });
const found = parseMembership(log.membership(digestOf('b')));
const proof = JSON.stringify(formatMembershipBundle({ ...found, queryVersion: 2 }, log.signer.vkey), null, 2);

function fileOf(text: string): SavedFile {
  return {
    size: text.length,
    text: () => Promise.resolve(text),
    // eslint-disable-next-line @typescript-eslint/require-await -- files are read in pieces
    async *parts() {
      for (let at = 0; at < text.length; at += 100) yield text.slice(at, at + 100);
    },
  };
}

function check(text: string, eventDigest?: Uint8Array, trust = log.trust): Promise<FileReport> {
  return verifySavedFile(detectFileKind(text.slice(0, SNIFF_CHARS))!, fileOf(text), trust, 0, {
    eventDigest,
  });
}

it('detects the file type from its prefix', () => {
  expect(detectFileKind('{"version":0,"time":')).toBe('export');
  expect(detectFileKind('{"proof":{"format":"qed-export/v2"')).toBe('export');
  expect(detectFileKind('version,time,eventDigest')).toBe('export');
  expect(detectFileKind('c2sp.org/tlog-proof@v1\n')).toBe('tlog-proof');
  expect(detectFileKind('{"format":"qed-evidence/v2"')).toBe('evidence');
  expect(detectFileKind(proof)).toBe('proof');
  expect(detectFileKind('{"end":{"snapshot":{"version":5,')).toBe('proof');
  for (const text of ['', '%PDF-1.7', '{"a":1}', '{"format":"other"}'])
    expect(detectFileKind(text)).toBeUndefined();
});

it('reports the proof result and event digest', async () => {
  const verdict = await check(proof);
  expect(verdict).toMatchObject({ tone: 'good' });
  expect(verdict.verdict.checks.at(-1)?.message).toContain(encodeHex(digestOf('b')));
  expect(verdict.title).toMatch(/^Logged at version 1 /);
});

it('checks the event or label that the user specifies', async () => {
  expect(await check(proof, digestOf('b'))).toMatchObject({ tone: 'good' });
  expect(await codeOfPromise(check(proof, digestOf('a')))).toBe('query-mismatch');
  expect(await verifySavedFile('proof', fileOf(proof), log.trust, 0, { label: 'x' })).toMatchObject({
    tone: 'warn',
    verdict: { status: 'incomplete' },
  });
});

it('presents neither a query export as the whole log, nor a count as an empty result', async () => {
  const api = await openTestApi({ storeEvents: true });
  try {
    const trust = { log: api.node.identity.signer.verifier };
    const transport = injectTransport(api.app);
    const client = createClient({ endpoints: ['http://localhost'], discover: false, trust, transport });
    await client.addBulk(['kept', 'omitted'], { labels: [['a'], ['b']] });
    let text = '';
    for await (const part of client.export({ label: 'a' })) text += part;
    expect((await check(text, undefined, trust)).detail).toMatch(
      /^The file covers this query and no other: all events of "a"/,
    );
    const counted = client.find('a', { limit: 0, keepProof: true });
    for await (const event of counted) expect(event).toBeUndefined();
    const report = await check(JSON.stringify(await counted.proof()), undefined, trust);
    expect(report.detail).toMatch(/^A count of 1 for "a"/);

    const { pages, ...bundle } = (await counted.proof()) as { pages: object[] };
    const page = { ...bundle, format: 'qed-export/v2', kind: 'query', ...pages[0], earlier: [] };
    const withoutRows = `${JSON.stringify({ proof: page })}\n`;
    await expect(check(withoutRows, undefined, trust)).rejects.toThrow('limits the number of its rows');
  } finally {
    await api.close();
  }
});

it('rejects altered files, and files of another log', async () => {
  const altered = proof.replace('"version": 1,', '"version": 0,');
  expect(altered).not.toBe(proof);
  expect(await codeOfPromise(check(altered))).toBe('hyper-mismatch');
  expect(await codeOfPromise(check(proof.slice(0, -5)))).toBe('proof-malformed');
  await expect(check(proof, undefined, otherLog.trust)).rejects.toMatchObject({
    kind: 'verification',
    message: expect.stringContaining('example.org/other') as string,
  });
});

it('needs the event for a tlog-proof', async () => {
  const text = formatTlogProof(tlogProofOf(found)!);
  expect(await codeOfPromise(check(text))).toBe('bad-request');
  expect((await check(text, digestOf('b'))).title).toMatch(/^Logged at version 1 /);
  expect(await codeOfPromise(check(text, digestOf('a')))).toBe('history-mismatch');
});

it('reports valid evidence as log misbehaviour', async () => {
  const [one, other] = [log, fork].map((side) => side.signedSnapshot(2).checkpoint) as [string, string];
  const evidence = JSON.stringify(splitView(log.trust.log, one, other));
  expect(await check(evidence)).toMatchObject({ tone: 'bad', title: 'This log has contradicted itself' });
  expect(await codeOfPromise(check(JSON.stringify(splitView(log.trust.log, one, one))))).not.toBe(undefined);
});
