// A sample of the sequences. `npm run chaos machine` runs all of up to four moves.
import { enumerate } from './enumerate.ts';
import { PAIRINGS, simulateOverlap } from './overlap.ts';
import { MOVES, randomSteps, simulate, simulateChoices, type Move, type Step } from './simulate.ts';
import { seedList } from '../fixtures/seeds.ts';

const CASES: [name: string, steps: Step[]][] = [
  ['a restored snapshot whose access key is refused', ['snapshot', 'append', 'refuse', 'restore']],
  ['a clone of a quiet machine', ['snapshot', 'wait', 'clone']],
  ['an empty disk with another prefix', ['wipe-disk', 'change-prefix']],
];

describe.each(CASES)('%s', (_, steps) => {
  test('makes a plain node sign two histories', async () => {
    const { violation } = await simulate(steps, { isSoleWriter: false });
    expect(violation).toMatch(/^one key has signed two histories/);
  });

  test('does a sole writer no harm, and needs no excuse', async () => {
    expect(await simulateChoices(steps)).toMatchObject({ violation: undefined, limits: [] });
  });
});

test.each<[limit: string, steps: Step[]]>([
  ['fresh-copy', ['clone']],
  ['original-cut-off', ['snapshot', 'refuse', 'wait', 'clone', 'accept@1']],
  ['never-uploaded', ['snapshot', 'append-without-upload', 'restore']],
])('reaches the limit %s, and still ends healthy', async (limit, steps) => {
  const { violation, limits } = await simulateChoices(steps);
  expect(violation).toBeUndefined();
  expect(limits).toContain(limit);
});

test.each<[name: string, steps: Step[]]>([
  ['an empty disk meets the objects of an upload to a wiped bucket', ['wipe-bucket', 'append', 'wipe-disk']],
  [
    'a move begins with the objects of an upload to a wiped bucket',
    ['wipe-bucket', 'append', 'prepare-move'],
  ],
  ['a copy has moved the archive, and the bucket is wiped', ['prepare-move', 'clone', 'wipe-bucket']],
  ['a copy uploads to a wiped bucket', ['clone', 'wait', 'wipe-bucket']],
  [
    'a node that has met another writer finds the archive damaged',
    ['clone', 'append', 'wipe-bucket', 'refuse'],
  ],
])('has a way out if %s', async (_, steps) => {
  expect((await simulateChoices(steps)).violation).toBeUndefined();
});

test('ends healthy with either of two histories', async () => {
  const outcome = await simulateChoices(['clone', 'append@1', 'append']);
  expect(outcome).toMatchObject({ violation: undefined, hasChosen: true });
});

test.each<Step>(['crash-before-write', 'crash-after-write', 'lose-request', 'lose-response'])(
  'needs no operator after %s',
  async (fault) => {
    const { violation, idle } = await simulate([fault, 'append', 'wait', fault, 'restart']);
    expect(violation).toBeUndefined();
    expect(idle).toContain('follow');
  },
);

test.each<[name: string, steps: Step[]]>([
  ['the return of the old machine', ['begin-recovery', 'return', 'finish-recovery']],
  [
    'a return, and is then repeated',
    ['begin-recovery', 'return', 'append', 'finish-recovery', 'begin-recovery'],
  ],
  ['a second recovery', ['begin-recovery', 'begin-recovery', 'finish-recovery', 'append', 'finish-recovery']],
  ['a recovery on the old machine', ['begin-recovery', 'wipe-disk', 'follow', 'finish-recovery']],
  ['nothing, and the old machine returns later', ['begin-recovery', 'finish-recovery', 'append', 'return']],
  ['a rehearsal', ['rehearse', 'append', 'begin-recovery', 'rehearse']],
])('needs no excuse if a recovery overlaps with %s', async (_, steps) => {
  expect(await simulateChoices(steps)).toMatchObject({ violation: undefined, limits: [] });
});

test.each<[name: string, steps: Step[]]>([
  ['a recovery that is faster', ['prepare-move', 'begin-recovery', 'finish-recovery', 'return']],
  ['a recovery that is slower', ['prepare-move', 'begin-recovery', 'return', 'finish-recovery']],
  ['a later recovery', ['prepare-move', 'return', 'append', 'wipe-disk']],
  ['a snapshot from before', ['snapshot', 'prepare-move', 'return', 'append', 'restore']],
])('needs no excuse if a move meets %s', async (_, steps) => {
  expect(await simulateChoices(steps)).toMatchObject({ violation: undefined, limits: [] });
});

test.each<Step>(['crash-before-write', 'crash-after-write', 'lose-request', 'lose-response'])(
  'finishes a move without an operator, and ahead of a recovery, after %s',
  async (fault) => {
    const steps: Step[] = ['prepare-move', 'begin-recovery', fault, 'return', 'finish-recovery'];
    const { violation, idle } = await simulate(steps);
    expect(violation).toBeUndefined();
    expect(idle).toContain('follow');
  },
);

test.each(PAIRINGS)('has one winner if the $paused pauses, with: $move, $recovery', async (pairing) => {
  expect(await simulateOverlap(pairing, 9)).toMatchObject({ violation: undefined, hasPaused: true });
});

test.each(MOVES)('keeps the invariants after the move %s', async (move) => {
  expect((await simulateChoices([move])).violation).toBeUndefined();
});

test.each(seedList(4))('keeps the invariants with seed %i', async (seed) => {
  expect((await simulateChoices(randomSteps(seed))).violation).toBeUndefined();
});

test('the shards together run every sequence that does not equal a shorter one', async () => {
  const visited = new Set<string>();
  function run(moves: readonly Move[]) {
    visited.add(moves.join());
    return Promise.resolve({ idle: moves.includes('snapshot') ? [] : (['restore'] as const) });
  }
  for (const index of [0, 1])
    expect(await enumerate({ length: 2, shard: { index, count: 2 }, run })).toBe(273);
  // Fourteen moves need no snapshot, and two use one.
  expect(visited.size).toBe(1 + 14 + 14 * 14 + 2);
  expect(visited).toContain('snapshot,restore');
});
