// A proxy without the log key presents the log as empty.
import { parseSignedSnapshot, type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { BACKLOG_MS, watchConditions } from '../alerts/conditions.ts';
import { watchFirstSnapshot } from './first-snapshot.ts';

it('reports a log as stale until a snapshot is verified', async () => {
  const alerts = new Set<string>();
  let head: SignedSnapshot | undefined;
  let now = 0;
  const conditions = watchConditions({
    raise: ({ kind, subject }) => void alerts.add(`${kind} ${subject}`),
    clear: (kind, subject) => void alerts.delete(`${kind} ${subject}`),
    now: () => (now += BACKLOG_MS),
  });
  const stop = watchFirstSnapshot(conditions, () => head, 1);
  try {
    await until('the alert', () => alerts.size > 0);
    expect([...alerts]).toEqual(['stale first snapshot']);
    head = parseSignedSnapshot(logOf(1).signedSnapshot(0));
    await until('the alert clears', () => alerts.size === 0);
  } finally {
    await stop();
  }
});
