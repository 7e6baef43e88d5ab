// Fuzz targets for responses with headers. An accepted mutation must prove the same as the
// original, except that payloads may be reported as withheld and label names may be absent.
import { verifyList } from '../../../src/core/protocol/proofs/list-proof.ts';
import { formatListedEntry } from '../../../src/core/protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../../src/core/protocol/proofs/payloads.ts';
import { verifyReceipt } from '../../fixtures/verify-receipt.ts';
import { NATIVE } from '../../fixtures/signed-log.ts';
import { type Random } from '../../fixtures/random.ts';
import { compact, readable } from '../../reference/compact.ts';
import { sampleLog } from '../../vectors/cases.ts';
import { readVectorFile } from '../../vectors/files.ts';
import { receiptQuery, tenantOf, TRUST } from '../../vectors/queries.ts';
import { assertSound, input, type Target } from './target.ts';
import { joinLines, parseLines, savedText, verifySaved } from '../../fixtures/saved-proof.ts';
import { verifyChain } from '../../fixtures/run-query.ts';

const isSame = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

/** Mutates readable events, encodes mutated events, or mutates the encoded bytes. */
function pageInput(random: Random, valid: unknown, others: readonly unknown[]): unknown {
  if (random.chance(0.3)) {
    return JSON.parse(JSON.stringify(compact(valid)), (name, value: unknown) => {
      if ((name !== 'entries' && name !== 'events') || typeof value !== 'string') return value;
      const bytes = Buffer.from(value, 'base64');
      const at = random.below(bytes.length + 1);
      const parts = [
        bytes.subarray(0, at),
        random.bytes(random.pick([0, 1, 1, 1, 4])),
        bytes.subarray(at + 1),
      ];
      return Buffer.concat(parts).toString('base64');
    });
  }
  const mutated = input(random, readable(valid), others);
  try {
    return random.chance(0.5)
      ? compact(JSON.parse(JSON.stringify(structuredClone(mutated), withoutHugeArrays)))
      : mutated;
  } catch {
    // A hostile value has no JSON.
    return mutated;
  }
}

const withoutHugeArrays = (_name: string, value: unknown): unknown =>
  Array.isArray(value) && value.length > 1_000 ? [] : value;

export function eventTargets(): Target[] {
  const log = sampleLog();
  const chains = readVectorFile('chains').chains.filter(({ holds }) => holds);
  const lists = readVectorFile('payloads').lists.filter(
    // Other vectors come from an extension of the sample log.
    ({ holds, query }) => holds && query.from < log.rows.length,
  );
  const receipts = readVectorFile('receipts').receipts.filter(({ holds }) => holds);
  const pages = [...chains.flatMap(({ responses }) => responses), ...lists.map(({ response }) => response)];

  function checkEvents(events: readonly VerifiedEvent[], honest: readonly VerifiedEvent[]): void {
    assertSound(events.length > 0 === honest.length > 0, 'an empty page');
    events.forEach((event, i) => {
      const truth = { event: log.rows[event.version]?.payload, ...log.event(event.version) };
      assertSound(isSame({ ...truth, ...formatListedEntry(event) }, truth), 'an event');
      assertSound(event.version === honest[i]?.version, 'a version');
      assertSound(event.status === 'withheld' || event.status === honest[i]?.status, 'a payload status');
    });
  }

  const target = (name: string, run: Target['run']): Target => ({
    name,
    weight: 8,
    kinds: ['verification'],
    run,
  });
  return [
    target('verifyChain', (random) => {
      const { query } = random.pick(chains);
      const response = log.chain({ ...query, tenant: query.tenant?.name });
      const verify = (json: unknown) =>
        verifyChain(json, { ...query, tenant: tenantOf(query.tenant) }, TRUST);
      const page = verify(pageInput(random, response, pages));
      const honest = verify(response);
      assertSound(
        isSame([page.heads, page.bounds, page.count], [honest.heads, honest.bounds, honest.count]),
        'a count',
      );
      assertSound(page.events.length + page.remaining === honest.count, 'the end of a query');
      checkEvents(page.events, honest.events);
    }),
    target('verifyList', (random) => {
      const { query, response } = random.pick(lists);
      const verify = (json: unknown) => verifyList(json, query, TRUST, NATIVE).entries;
      checkEvents(verify(pageInput(random, response, pages)), verify(response));
    }),
    target('verifyReceipt', (random) => {
      const { query, response } = random.pick(receipts);
      const verify = (json: unknown) => verifyReceipt(json, receiptQuery(query), TRUST, NATIVE).receipt;
      assertSound(
        isSame(verify(input(random, response, [response, pages[0]])), verify(response)),
        'a receipt',
      );
    }),
    savedLabelTarget(pages),
  ];
}

function savedLabelTarget(others: readonly unknown[]): Target {
  const log = sampleLog();
  const responses = [
    log.chain({ label: 'b', limit: 1 }),
    log.chain({ label: 'b', at: 11, head: 8, position: 1 }),
  ];
  const unbounded = { from: null, to: null, since: null, until: null, limit: null };
  const request = { labels: [['b']], tenant: null, order: 'desc', ...unbounded };
  const lines = responses.flatMap(({ signedSnapshot: _head, ...response }) => [
    { response },
    ...(response.erasures ? [{ consistency: [] }] : []),
  ]);
  const saved = parseLines(savedText('label', request, responses[0]!.signedSnapshot, ...lines));
  return {
    name: 'verifyFile of a label',
    weight: 4,
    // An edited limit makes the result incomplete.
    kinds: ['verification', 'caller', 'unavailable'],
    run(random) {
      const found = verifySaved(joinLines(pageInput(random, saved, others)), { label: 'b' }, TRUST, NATIVE);
      if (found.kind !== 'label') throw new Error('accepted a proof of another kind');
      const expected = [8, 3, 2].filter((version) => found.from <= version && version <= found.to);
      assertSound(
        isSame(
          found.events?.map(({ version }) => version),
          expected,
        ),
        'the saved events of a label',
      );
    },
  };
}
