// The reports of the offline verifier.
import { codeOfPromise } from '../../../testutils/fixtures/error-code.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../client/client.ts';
import { signedLog } from '../../../testutils/fixtures/signed-log.ts';
import { digestOf } from '../../../testutils/reference/balloon.ts';
import { splitView } from '../../core/verify/evidence/evidence.ts';
import { parseMembership } from '../../core/protocol/proofs/proof.ts';
import { formatTlogProof, tlogProofOf } from '../../core/verify/saved/tlog-proof.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { verifySavedFile, type FileReport } from './verify-file.ts';
import { savedMembership } from '../../../testutils/fixtures/saved-proof.ts';
import { continueTrust, toTrustRoot } from '../../core/verify/trust.ts';

const log = signedLog([[digestOf('a'), digestOf('b')], [digestOf('c')]]);
const fork = signedLog([[digestOf('a'), digestOf('b')], [digestOf('x')]]);
const otherLog = signedLog([[digestOf('a')]], { seed: 2, origin: 'example.org/other' });
const found = parseMembership(log.membership(digestOf('b')));
const proof = savedMembership(log.membership(digestOf('b')));

function check(text: string, eventDigest?: Uint8Array, trust = log.trust): Promise<FileReport> {
  return verifySavedFile(text, toTrustRoot(trust), 0, { eventDigest });
}

it('reports the proof result and event digest', async () => {
  const verdict = await check(proof);
  expect(verdict).toMatchObject({ tone: 'good' });
  expect(verdict.verdict.checks.at(-1)?.message).toContain(encodeHex(digestOf('b')));
  expect(verdict.title).toMatch(/^Logged at version 1 /);
  expect(verdict.detail).toMatch(/ The first version relies on the log's index\.$/);
});

it('does not call an event absent that was logged after the requested version', async () => {
  const { title, detail } = await verifySavedFile(proof, toTrustRoot(log.trust), 0, { version: 0 });
  expect(title).toBe('This event was not in the log yet');
  expect(detail).toMatch(/ Absence relies on the log's index\.$/);
});

it('checks the event or label that the user specifies', async () => {
  expect(await check(proof, digestOf('b'))).toMatchObject({ tone: 'good' });
  expect(await codeOfPromise(check(proof, digestOf('a')))).toBe('query-mismatch');
  expect(await verifySavedFile(proof, toTrustRoot(log.trust), 0, { label: 'x' })).toMatchObject({
    tone: 'warn',
    verdict: { status: 'incomplete' },
  });
});

it('presents neither a query export as the whole log, nor a count as an empty result', async () => {
  const api = await openTestApi();
  try {
    const trust = { log: api.node.identity.signer.verifier };
    const transport = injectTransport(api.app);
    const client = createClient({ endpoints: ['http://localhost'], discover: false, trust, transport });
    await client.addBulk(['kept', 'omitted'], { labels: [['a'], ['b']] });
    let text = '';
    for await (const part of client.search('label:a').save()) text += part;
    expect((await check(text, undefined, trust)).detail).toMatch(
      /^The file covers this query and no other: all events labelled "a"/,
    );
    const counted = client.findByLabel('a', { limit: 0, keepProof: true });
    for await (const event of counted) expect(event).toBeUndefined();
    const report = await check(await counted.save(), undefined, trust);
    expect(report.detail).toMatch(/^A count of 1 for events labelled "a"/);
  } finally {
    await api.close();
  }
});

it('rejects altered files, and files of another log', async () => {
  const altered = proof.replace('"version":1,', '"version":0,');
  expect(altered).not.toBe(proof);
  expect(await codeOfPromise(check(altered))).toBe('hyper-mismatch');
  expect(await codeOfPromise(check(proof.slice(0, -5)))).toBe('proof-malformed');
  await expect(check(proof, undefined, otherLog.trust)).rejects.toMatchObject({
    code: 'trust-outdated',
    message: expect.stringContaining('example.org/other') as string,
  });
});

it('needs the event for a tlog-proof', async () => {
  const text = formatTlogProof(tlogProofOf(found));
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

it.each([false, true])(
  'says that a recovery has lost what the old key signed (revoked: %s)',
  async (isRevoked) => {
    const cut = { size: 2, root: new Uint8Array(32) };
    const trust = toTrustRoot(continueTrust(log.signer.vkey, otherLog.trust.log, cut, isRevoked));
    const { title, tone, plainDetail } = await verifySavedFile(proof, trust, 0);
    expect(title).toMatch(/^The old signing key signed .* lost$/);
    expect([tone, plainDetail?.includes('revoked')]).toEqual(['warn', isRevoked]);
  },
);
