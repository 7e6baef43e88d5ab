import { breakWrite } from '../../../../testutils/fakes/faulty-store.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { openOnFakeDisk, payloadsAt, versionsOnDisk } from '../../../../testutils/fixtures/segments.ts';
import { crashedCopy, type Log } from './crash.suite.ts';
import { expectContent, EXPIRY, fullLog, HOLDS, STORED, totalsOf } from './sealing.suite.ts';

describe('sealing, a late payload, a purge and an expiry', () => {
  const FINAL = [0, 1, 75, ...STORED.filter((version) => version > 50 && version % 2 === 0)];

  async function run({ sealed, payloads }: Log): Promise<void> {
    await sealed.seal();
    payloads.add(payloadsAt([1]));
    payloads.erase([50], 599);
    await payloads.purge();
    await sealed.seal();
    await payloads.expire(EXPIRY, HOLDS);
  }

  /** Injects fault 0, 1, 2 and so on, until a run no longer reaches it. */
  async function expectRecoveries(open: (base: Log, fault: number) => Promise<Log>): Promise<void> {
    const base = await fullLog();
    for (let fault = 0; ; fault++) {
      const random = seededRandom(fault);
      const log = await open(
        { ...base, disk: base.disk.restart('synced', random), db: crashedCopy(base.db, 0) },
        fault,
      );
      const [outcome] = await Promise.allSettled([run(log)]);
      if (outcome.status === 'fulfilled') {
        expect(fault).toBeGreaterThan(10);
        return;
      }
      expect(outcome.reason).toMatchObject({ code: 'store-failed' });
      const db = crashedCopy(log.db, random.below(log.db.undo.length + 1));
      const reopened = await openOnFakeDisk({ disk: log.disk.restart('any', random), db });
      await run(reopened);
      await expectContent(reopened, FINAL);
      expect([await versionsOnDisk(reopened.disk), totalsOf(reopened, 0)]).toEqual([FINAL, [7, 1, 0]]);
    }
  }

  it('survive a crash at each sync', () =>
    expectRecoveries(async (base, fault) => {
      const log = await openOnFakeDisk(base);
      log.disk.faults = { failSync: log.disk.syncs + 1 + fault };
      return log;
    }));

  it.each(['lost', 'done'] as const)('survive each failed write to the store that was %s', (kind) =>
    expectRecoveries((base, fault) =>
      openOnFakeDisk({ ...base, wrapStore: (store) => breakWrite(store, fault, kind, () => false) }),
    ),
  );
});
