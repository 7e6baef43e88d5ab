import { parseSignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { openMemoryStore } from '../../../src/storage/memory.ts';
import { logOf } from '../../../testutils/fakes/stub-log.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { openUnsettled } from './unsettled.ts';

it('reports and discards a saved snapshot that the log has not signed', async () => {
  const log = logOf(2);
  const alerts: AlertInput[] = [];
  const unsettled = openUnsettled(
    { log: log.trust.log, primitives: NATIVE, state: openMemoryStore(), raise: (one) => alerts.push(one) },
    { durable: true, onFull: () => undefined },
  );
  const valid = parseSignedSnapshot(log.signedSnapshot(0));
  await unsettled.add(valid);
  await unsettled.add({ ...parseSignedSnapshot(log.signedSnapshot(1)), checkpoint: valid.checkpoint });
  for (let run = 0; run < 2; run++) expect(await unsettled.load()).toEqual([valid]);
  expect(alerts).toMatchObject([{ kind: 'inconsistent', code: 'store-corrupt' }]);
});
