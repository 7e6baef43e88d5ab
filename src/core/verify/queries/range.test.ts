// Responses whose entries are authentic, but do not answer the request.
import { outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { runOnResponse } from '../../../../testutils/fixtures/run-query.ts';
import { NOW, sampleLog } from '../../../../testutils/vectors/cases.ts';
import { TRUST } from '../../../../testutils/vectors/queries.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { parseSignedSnapshot } from '../../protocol/proofs/proof.ts';
import { batchQuery, selectionQuery } from './range.ts';
import { ProofRecord } from '../proof-record.ts';

const log = sampleLog();
const signedSnapshot = log.signedSnapshot();
const { snapshot } = parseSignedSnapshot(signedSnapshot);
const context = { hash: nativeHash, record: new ProofRecord(), clock: () => ({ now: NOW }), snapshot };

it('accepts only a non-empty prefix of the selected versions', () => {
  function respondWith(versions: readonly number[]): string {
    const entries = versions.map((version) => log.event(version));
    const response = { entries, erasures: null, history: log.inclusion(entries), signedSnapshot };
    return outcomeOf(() => runOnResponse(selectionQuery([1, 4], context), response, TRUST));
  }
  for (const versions of [[1], [1, 4]]) expect(respondWith(versions)).toBe('accepted');
  for (const versions of [[4], [1, 3], [4, 1], [1, 4, 8], []])
    expect(respondWith(versions)).toBe('query-mismatch: the response has other versions than were requested');
});

it('does not take the snapshot of a later batch for that of a version', () => {
  const check = (version: number) =>
    outcomeOf(() => runOnResponse(batchQuery(version, context), log.list(version, 1, 'entries'), TRUST));
  expect(check(log.last)).toBe('accepted');
  expect(check(3)).toBe('query-mismatch: the snapshot is from a later batch than version 3');
});
