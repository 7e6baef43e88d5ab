// Responses that have the wrong form, or that are authentic but answer another request.
import { fakeClock } from '../../testutils/fakes/fake-clock.ts';
import { digestOf, jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { refusalOf } from '../../testutils/fixtures/refusal.ts';
import { NATIVE, signedLog, witness } from '../../testutils/fixtures/signed-log.ts';
import { addSignatures } from '../core/crypto/note.ts';
import { thresholdPolicy } from '../core/crypto/policy.ts';
import { parseSignedSnapshot } from '../core/protocol/proofs/proof.ts';
import { createClient, openSession, type ClientOptions } from './client.ts';
import { latest, checkPinned } from '../core/verify/live/accept-snapshot.ts';
import { PUBLISHED_MAX } from '../core/verify/live/witness-quorum.ts';

const log = signedLog([[digestOf('a')], [digestOf('b')]]);
const { time, historyDigest } = log.snapshots[1]!;

/** `responses` has the JSON for each path. */
function optionsFor(
  responses: Readonly<Record<string, unknown>>,
  options: Partial<ClientOptions> = {},
): ClientOptions {
  return {
    endpoints: ['http://log.example'],
    discover: false,
    trust: log.trust,
    primitives: NATIVE,
    transport: (_method, url) => Promise.resolve(jsonResponse(200, responses[new URL(url).pathname] ?? {})),
    ...fakeClock(time),
    ...options,
  };
}

const connect = (...args: Parameters<typeof optionsFor>) => createClient(optionsFor(...args));

it('rejects a snapshot that ends before the requested version', async () => {
  const served = (version: number) => connect({ '/snapshots/1': log.signedSnapshot(version) }).snapshot(1);
  expect((await served(1)).verified).toBe(true);
  expect(await refusalOf(() => served(0))).toBe(
    'query-mismatch: the snapshot ends at version 0 and does not cover 1',
  );
});

it('rejects a further page from another snapshot, and recognizes a fork in it', async () => {
  const session = openSession(
    optionsFor({ '/snapshots/latest': log.signedSnapshot(1), '/proofs/incremental': log.incremental(0, 1) }),
  );
  const pinned = (await latest(session)).signedSnapshot;
  const pageFrom = (version: number, of = log) =>
    checkPinned(session, parseSignedSnapshot(of.signedSnapshot(version)), pinned);
  await pageFrom(1);
  expect(await refusalOf(() => pageFrom(0))).toBe(
    'query-mismatch: the page is not from the pinned snapshot of version 1',
  );
  const fork = signedLog([[digestOf('a')], [digestOf('c')]]);
  expect(await refusalOf(() => pageFrom(1, fork))).toMatch(/^consistency-mismatch: /);
});

it('rejects suggestions that are not a list of names', async () => {
  const suggest = (names: unknown) => connect({ '/suggestions/labels': { names } }).suggestLabels('a');
  expect(await suggest(['ann'])).toEqual(['ann']);
  for (const names of ['ann', [{ name: 'ann' }]])
    expect(await refusalOf(() => suggest(names))).toBe(
      'server-failed: malformed response: expected a list of names',
    );
});

it("takes a proxy's status 413 for a request that is too large", async () => {
  const transport = () => Promise.resolve({ status: 413, headers: {}, bytes: new Uint8Array() });
  expect(await refusalOf(() => connect({}, { transport }).add('a'))).toMatch(/^body-too-large: .* 413/);
});

describe('with a witness', () => {
  const cosigner = witness(51);
  const trust = { ...log.trust, policy: thresholdPolicy([cosigner.verifier], 1) };
  const cosignature = cosigner.cosign({ origin: trust.log.name, size: 2, root: historyDigest }, time / 1000);
  const signed = log.signedSnapshot(1);
  const cosigned = { ...signed, checkpoint: addSignatures(signed.checkpoint, cosignature) };

  it('rejects published snapshots that are no list, or more than it has requested', async () => {
    const read = (snapshots: unknown) =>
      connect({ '/snapshots/latest': signed, '/snapshots': { snapshots } }, { trust }).snapshot();
    const full = Array.from({ length: PUBLISHED_MAX }, () => cosigned);
    expect((await read(full)).verified).toBe(true);
    for (const snapshots of [[...full, cosigned], cosigned])
      expect(await refusalOf(() => read(snapshots))).toBe(
        'server-failed: malformed response: expected a list of snapshots',
      );
  });

  it('does not date an old snapshot by the fresh cosignature of a later one', async () => {
    const proofs = { '/snapshots': { snapshots: [cosigned] }, '/proofs/incremental': log.incremental(0, 1) };
    const read = (version: number) =>
      connect(
        { ...proofs, '/snapshots/latest': log.signedSnapshot(version) },
        { trust, maxAgeMs: 60_000 },
      ).snapshot();
    expect((await read(1)).verified).toBe(true);
    expect(await refusalOf(() => read(0))).toBe(
      'head-stale: cannot determine the age of version 0: the quorum has cosigned only later versions',
    );
  });
});
