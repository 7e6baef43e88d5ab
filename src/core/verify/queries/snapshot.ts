// Saved statements about the head alone, and about an earlier snapshot that it extends.
import { QedError } from '../../base/errors.ts';
import { fieldsOf } from '../../base/json.ts';
import {
  parseSignedSnapshot,
  readNumber,
  readObject,
  type Snapshot,
  object,
} from '../../protocol/proofs/proof.ts';
import { consistencyCheck } from '../checks.ts';
import { type SavedContext, type SavedQuery } from '../saved/kind.ts';

// eslint-disable-next-line require-yield -- the head needs no response
export function* savedSnapshot(json: unknown): SavedQuery<{ readonly kind: 'snapshot' }> {
  readObject(json, 'request', []);
  return { content: { kind: 'snapshot' }, checks: [] };
}

export interface SavedIncremental {
  readonly kind: 'incremental';
  readonly start: Snapshot;
}

export function* savedIncremental(json: unknown, { snapshot }: SavedContext): SavedQuery<SavedIncremental> {
  const { start } = object('request', { start: readNumber })(json);
  const { signedSnapshot: _head, ...response } = fieldsOf(yield { request: { path: `/snapshots/${start}` } });
  const further = parseSignedSnapshot(response);
  if (further.snapshot.version !== start || start > snapshot.version)
    throw new QedError('query-mismatch', `the proof does not lead from version ${start} to its head`);
  yield { further };
  return {
    content: { kind: 'incremental', start: further.snapshot },
    checks: [consistencyCheck(start, snapshot.version)],
  };
}
