import { filesOfLog } from '../../../../testutils/fakes/memory-files.ts';
import { payloadRequest } from '../../../../testutils/fixtures/records.ts';
import { readersOf, retention } from '../../../../testutils/fixtures/replay-inputs.ts';
import { signedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { append, exportBatches, openState, START } from '../../../../testutils/fixtures/test-state.ts';
import { NO_PAYLOADS } from '../../archive/private-reader.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { TABLES } from '../../administration/tables.ts';
import { fetchMissing } from '../maintenance/missing-payloads.ts';
import { restore } from '../../recovery/restore.ts';

const now = () => START + 3_600_000;

describe.each([
  { name: 'an unbroken', holds: [true, true, true], required: 1 },
  { name: 'an interrupted', holds: [true, false, true], required: 0 },
  { name: 'a late', holds: [false, true, true], required: 0 },
  { name: 'a lifted', holds: [true, true, false], required: 0 },
  { name: 'a postdated', holds: [false, true, true], required: 1, later: now() + 3_600_000 },
])('a missing payload past its expiry, with $name hold', ({ holds, required, later = START + 20_000 }) => {
  /** Only the first of the three holds or releases precedes the expiry. */
  const timeOf = (index: number) => (index <= 3 ? START : later);
  const requests = [
    retention({ lifetimeMs: 10_000 }),
    payloadRequest(['a']),
    ...holds.map((hold) => retention({ hold })),
  ];

  it(`counts as ${required ? 'withheld' : 'expired'} in a restore`, () =>
    withTempDir(async (path) => {
      const log = signedLog(requests, { timeOf });
      const options = { tables: TABLES, path, hash, now, log: log.trust.log };
      const files = filesOfLog(log, 5, { ...readersOf(() => log), payloads: NO_PAYLOADS });
      expect((await restore({ ...options, files })).payloads).toMatchObject({
        withheld: required,
        expired: 1 - required,
      });
      expect((await restore({ ...options, files: filesOfLog(log) })).payloads.withheld).toBe(0);
    }));

  it(`is ${required ? 'fetched again' : 'dropped'} after an import`, async () => {
    const peer = await openState();
    const state = await openState();
    for (const [i, request] of requests.entries()) await append(peer, request, timeOf(i + 1));
    await state.importBatches(...(await exportBatches(peer)));
    const { signal } = new AbortController();
    const context = { state, hash, now, expiryCutoff: () => Promise.resolve(now()) };
    await fetchMissing(context, (from, to) => peer.payloads.page(from, to, 1024), signal);
    expect([state.payloads.has(1), await state.payloads.missing(0, 10)]).toEqual([required === 1, []]);
  });
});
