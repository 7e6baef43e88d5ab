// Tests the client over HTTP against a server that omits or injects a labelled event. The attacker
// holds the signing key and adjusts the rest of the response to match.
import { createClient } from '../../../src/client/client.ts';
import { concat, encodeU64, encodeHex } from '../../../src/core/crypto/encoding.ts';
import { type ErrorCode } from '../../../src/core/base/errors.ts';
import { codeOfPromise } from '../../fixtures/error-code.ts';
import { NATIVE, signedLog, type SignedLog } from '../../fixtures/signed-log.ts';
import { digestOf } from '../../reference/balloon.ts';
import { startMaliciousServer, type MaliciousServer } from './malicious-server.ts';
import { chainRequest } from '../../../src/core/protocol/proofs/chain-verify.ts';
import { QueryRun } from '../../../src/core/verify/queries/label-run.ts';
import { LEAF_TAG } from '../../../src/core/trees/hyper/verify.ts';
import { inclusionsProof } from '../../../src/core/trees/history/reader.ts';
import { type ChainJson } from '../../fixtures/responses.ts';

/** A log with one event per batch. Even versions are alice's, except `hidden`. */
function logOf(count: number, hidden?: number): SignedLog {
  const labelOf = (i: number) => (i % 2 === 0 && i !== hidden ? 'user:alice' : 'user:bob');
  return signedLog(
    Array.from({ length: count }, (_, i) => ({
      eventDigests: digestOf(`event ${i}`),
      labels: [[labelOf(i)]],
    })),
  );
}

const HIDDEN = 8;
const log = logOf(20);

function firstRequest(label: string) {
  const query = {
    clauses: [[label]],
    tenant: undefined,
    interval: {},
    limit: Infinity,
    payloads: true,
  };
  return chainRequest(new QueryRun({ ...query, order: 'desc' }).next!);
}

function attacksOf(): readonly [string, ErrorCode, Partial<ChainJson>][] {
  const query = firstRequest('user:alice');
  const honest = log.chain(query);
  const bobs = log.chain(firstRequest('user:bob'));
  const old = logOf(HIDDEN).chain(query);
  const index = honest.index!;
  const head = index.findIndex((item) => item.endsWith(':18'));
  const headKey = index[head]!.slice(0, 64);
  const leafStart = encodeHex(concat(LEAF_TAG, encodeU64(18)));
  const hiddenAt = honest.events.findIndex(({ version }) => version === HIDDEN);
  const absent = log.chain(firstRequest('user:carol'));

  /** The attacker can prove the inclusion of any set of events. */
  function proven(events: ChainJson['events']): Partial<ChainJson> {
    const heads = honest.heads.flatMap((one) => one?.version ?? []);
    const shown = [...new Set([0, ...heads, ...events.map(({ version }) => version)])].sort((a, b) => a - b);
    return { events, history: inclusionsProof(log.balloon.view, shown).map(encodeHex) };
  }

  return [
    ['left out', 'chain-broken', proven(honest.events.toSpliced(hiddenAt, 1))],
    ['the newest event left out', 'chain-broken', proven(honest.events.slice(1))],
    ['left out with its chain', 'index-mismatch', { ...absent, index: index.with(head, 'empty') }],
    ['a hash in place of its head', 'index-mismatch', { ...absent, index: index.with(head, headKey) }],
    [
      'its head, a leaf, shown as a node',
      'index-mismatch',
      { ...absent, index: index.toSpliced(head, 1, 'node', leafStart, headKey) },
    ],
    [
      'another event in its place',
      'history-mismatch',
      {
        events: honest.events.with(hiddenAt, {
          ...honest.events[hiddenAt]!,
          eventDigest: encodeHex(digestOf('event 9')),
        }),
      },
    ],
    ["another label's event added", 'chain-broken', proven([bobs.events[0]!, ...honest.events])],
    ['an interval that ends before it', 'chain-broken', log.chain({ ...query, to: HIDDEN - 1 })],
    ['an interval that begins after it', 'chain-broken', log.chain({ ...query, from: HIDDEN + 1 })],
    ['the response for another label', 'index-mismatch', bobs],
    ['a replayed response', 'head-rollback', old],
    [
      'an old response under the new signature',
      'index-mismatch',
      { ...old, signedSnapshot: honest.signedSnapshot },
    ],
    ['a second history', 'consistency-mismatch', logOf(20, HIDDEN).chain(query)],
  ];
}

let server: MaliciousServer;
beforeAll(async () => (server = await startMaliciousServer()));
afterAll(() => server.close());

function clientOf(onEvidence?: (evidence: { readonly kind: string }) => void) {
  const options = { endpoints: [server.url], discover: false, trust: server.vkey, primitives: NATIVE };
  return createClient({ ...options, timeoutMs: 2_000, ...(onEvidence ? { onEvidence } : {}) });
}

async function versions(client: ReturnType<typeof clientOf>): Promise<number[]> {
  const found: number[] = [];
  for await (const { version } of client.findByLabel('user:alice', { tenant: null })) found.push(version);
  return found;
}

it('accepts valid responses', async () => {
  server.shown.log = log;
  server.shown.overrides = [];
  expect(await versions(clientOf())).toEqual([18, 16, 14, 12, 10, 8, 6, 4, 2, 0]);
});

describe('rejects a response that hides a labelled event', () => {
  it.each(attacksOf())('%s: %s', async (reason, code, attack) => {
    server.shown.log = log;
    server.shown.overrides = [];
    const evidence: string[] = [];
    const client = clientOf(({ kind }) => evidence.push(kind));
    await client.snapshot();
    server.shown.overrides = [{ url: /^\/proofs\/label/, body: (json) => ({ ...json, ...attack }) }];
    expect(await codeOfPromise(versions(client))).toBe(code);
    // Only a fork produces conflicting signed checkpoints.
    expect(evidence).toEqual(reason === 'a second history' ? ['split-view'] : []);
  });
});
