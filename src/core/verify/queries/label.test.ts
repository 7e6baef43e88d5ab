// The arguments of label queries, and the tenant secret of a log that signs anything.
import { outcomeOf } from '../../../../testutils/fixtures/error-code.ts';
import { hex, ReferenceLog, SECRET, SEED, START } from '../../../../testutils/reference/log.ts';
import { readVectorFile } from '../../../../testutils/vectors/files.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type ChainRequest } from '../../protocol/proofs/chain-query.ts';
import { clausesOf, type LabelQuery } from './label-run.ts';
import { labelQuery, tenantSecretOf, type LabelPage } from './label.ts';
import { ProofRecord } from '../proof-record.ts';

interface Log {
  readonly chain: (request: ChainRequest) => unknown;
}

function firstPage(log: Log, labels: LabelQuery, limit: number): LabelPage {
  const query = labelQuery(
    { clauses: clausesOf(labels), tenant: undefined, interval: {}, order: 'desc', limit, payloads: true },
    { hash: nativeHash, record: new ProofRecord(), clock: () => ({ now: START }) },
  );
  for (let step = query.next(); step.done !== true;) {
    if ('page' in step.value) return step.value.page;
    step = query.next('request' in step.value ? log.chain(step.value.request.body!) : undefined);
  }
  throw new Error('the query returned no page');
}

function honestLog(): ReferenceLog {
  const log = new ReferenceLog();
  log.append([{ payload: JSON.stringify({ salt: SEED, secret: SECRET }) }], { kind: KIND['tenant-secret'] });
  return log;
}

const honest = honestLog();

it.each<[LabelQuery, number, string]>([
  ['a', 0, 'accepted'],
  ['a', Infinity, 'accepted'],
  ['a', -1, 'bad-request: the limit -1 is not a non-negative integer'],
  ['a', 100.5, 'bad-request: the limit 100.5 is not a non-negative integer'],
  ['a', NaN, 'bad-request: the limit NaN is not a non-negative integer'],
  ['qed:erasures', 1, 'option-malformed: unknown system label "qed:erasures"'],
  [['a', []], 1, 'bad-request: a query must be a label, or a list of labels and non-empty label lists'],
  [['a', 'qed:erasure'], 1, 'bad-request: qed:erasure cannot be combined with other labels'],
])('validates the query %j with the limit %d', (labels, limit, outcome) => {
  expect(outcomeOf(() => firstPage(honest, labels, limit))).toBe(outcome);
});

describe('the tenant secret', () => {
  const secretIn = (log: Log) => hex(tenantSecretOf(firstPage(log, 'qed:tenant-secret', 1)));

  it('is read from its chain', () => expect(secretIn(honest)).toBe(SECRET));

  it.each(readVectorFile('secrets').secrets)('follows the vector: $why', ({ holds, code, response }) => {
    expect(outcomeOf(() => secretIn({ chain: () => response }))).toBe(
      holds ? 'accepted' : `${code}: the tenant secret is malformed or was logged more than once`,
    );
  });

  it('is reported as withheld if its payload is missing', () => {
    const log = honestLog();
    log.rows[0]!.isDeleted = true;
    expect(outcomeOf(() => secretIn(log))).toBe('payload-withheld: the log withheld the tenant secret');
  });
});
