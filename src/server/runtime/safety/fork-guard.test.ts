// Tests which external checkpoints stop a node, and which sources it waits for before signing.
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { signedLog, type SignedLog } from '../../../../testutils/fixtures/signed-log.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { QedError } from '../../../core/base/errors.ts';
import { createForkGuard, maySign, TIMEOUT_MS, relationOf, type ForkGuard } from './fork-guard.ts';
import { watchHealth } from '../health.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';

const random = seededRandom(31);
const batches = Array.from({ length: 9 }, () => [random.bytes(32)]);
const log = signedLog(batches);
const forked = signedLog([...batches.slice(0, 4), ...batches.slice(4).map(() => [random.bytes(32)])]);
const impostor = signedLog(batches, { seed: 5 });
const noteOf = (of: SignedLog, size: number): string => of.signedSnapshot(size - 1).checkpoint;
const rootAt = (size: number): Uint8Array => log.snapshots[size - 1]!.historyDigest;
const treeOf = (size: number) => ({ size, rootAt: (at: number) => Promise.resolve(rootAt(at)) });

interface Fixture {
  /** `size` is the number of events in this node, `committed` the number in its cluster. */
  size: number;
  committed: number;
  hasLeader: boolean;
  readonly events: string[];
  readonly watch: ReturnType<typeof watchHealth>;
  readonly heads: ForkGuard;
}

const opened: ForkGuard[] = [];
afterEach(() => opened.splice(0).forEach((heads) => heads.close()));

function open(size: number, committed = size): Fixture {
  const watch = watchHealth();
  const events: string[] = [];
  const heads = createForkGuard({
    log: log.trust.log,
    held: () => treeOf(at.size),
    async linearize() {
      await Promise.resolve();
      if (!at.hasLeader) throw new QedError('no-leader', 'no leader');
      at.size = at.committed;
    },
    watch,
    logger: loggerTo((line) => events.push(line)),
  });
  const at: Fixture = { size, committed, hasLeader: true, events, watch, heads };
  opened.push(heads);
  return at;
}

const codeAt = ({ watch }: Fixture): string | undefined => watch.status().error?.code;

it('classifies checkpoints as contained, ahead or conflicting', async () => {
  const held = treeOf(5);
  const rows = [
    [0, new Uint8Array(32), 'extends'],
    [1, rootAt(1), 'extends'],
    [5, rootAt(5), 'extends'],
    [5, rootAt(4), 'forked'],
    [1, rootAt(2), 'forked'],
    [6, rootAt(6), 'shorter'],
    [3, undefined, 'extends'],
    [9, undefined, 'shorter'],
  ] as const;
  for (const [size, root, relation] of rows)
    expect([size, await relationOf({ size, root }, held)]).toEqual([size, relation]);
});

it('is not stopped by old states, nor by notes that the log has not signed', async () => {
  const at = open(6);
  for (const size of [1, 3, 6])
    expect(await at.heads.checkCheckpoint(noteOf(log, size), 'an unknown peer')).toBe(true);
  expect(await codeOfPromise(at.heads.checkCheckpoint(noteOf(impostor, 9), 'an unknown peer'))).toBe(
    'note-unsigned',
  );
  const forged = noteOf(log, 6).replace('\n6\n', '\n8\n');
  expect(await codeOfPromise(at.heads.checkCheckpoint(forged, 'an unknown peer'))).toBe('signature-invalid');
  expect(codeAt(at)).toBeUndefined();
  expect(at.events).toEqual([]);
});

it.each([
  ['a state that is ahead of it', noteOf(log, 8)],
  ['another history', noteOf(forked, 6)],
])('stops signing and reports the reason on receiving %s', async (_what, note) => {
  const at = open(6);
  expect(await at.heads.checkCheckpoint(note, 'the mirror')).toBe(false);
  expect(codeAt(at)).toBe('head-rollback');
  expect(at.watch.status().error?.message).toContain('the mirror');
  expect(() => at.watch.checkSigning()).toThrow(QedError);
  expect(() => at.watch.checkWritable()).toThrow(QedError);
  // The evidence is reported once.
  await at.heads.checkCheckpoint(note, 'the mirror');
  expect(at.events).toEqual([
    `the mirror has a signed checkpoint that is not in this node's history: ${note}`,
  ]);
});

it('catches up with its cluster before treating a newer checkpoint as a conflict', async () => {
  const follower = open(3, 8);
  expect(await follower.heads.checkCheckpoint(noteOf(log, 8), 'the leader')).toBe(true);
  expect(codeAt(follower)).toBeUndefined();
  const alone = open(3, 8);
  alone.hasLeader = false;
  expect(await codeOfPromise(alone.heads.checkCheckpoint(noteOf(log, 8), 'the old leader'))).toBe(
    'no-leader',
  );
  expect(codeAt(alone)).toBeUndefined();
});

it('waits for all sources with a timeout, which is longer if none responds', () => {
  const { someResponded, noneResponded } = TIMEOUT_MS;
  const rows = [
    [{ sources: 2, responded: 2, waitedMs: 0 }, true],
    [{ sources: 2, responded: 1, waitedMs: someResponded - 1 }, false],
    [{ sources: 2, responded: 1, waitedMs: someResponded }, true],
    [{ sources: 2, responded: 0, waitedMs: someResponded }, false],
    [{ sources: 1, responded: 0, waitedMs: noneResponded - 1 }, false],
    [{ sources: 1, responded: 0, waitedMs: noneResponded }, true],
  ] as const;
  for (const [progress, expected] of rows)
    expect([progress, maySign(progress)]).toEqual([progress, expected]);
});

it('blocks appends and signing until the sources respond', async () => {
  const at = open(6);
  let response: () => void = () => undefined;
  let tries = 0;
  const querying = at.heads.querySources([
    { name: 'one', query: () => Promise.resolve() },
    {
      name: 'two',
      async query() {
        tries += 1;
        if (tries === 1) throw new Error('refused');
        await new Promise<void>((resolve) => (response = resolve));
      },
    },
  ]);
  await until('the query is retried', () => tries === 2);
  expect(codeAt(at)).toBe('busy');
  expect(() => at.watch.checkSigning()).toThrow(/one, two/);
  expect(() => at.watch.checkWritable()).toThrow(QedError);
  response();
  await querying;
  expect(codeAt(at)).toBeUndefined();
  expect(at.events).toEqual([]);
});
