// Compares the inventory with a plain list, and has it follow the thinning of a very dense store.
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { openMemoryStore } from '../../src/server/storage/memory.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';
import { NATIVE, signedLog } from '../../testutils/fixtures/signed-log.ts';
import { FINGERPRINT_BYTES, openInventory, type Item } from './inventory.ts';
import { StoreReader } from './reader.ts';

const NAME = Uint8Array.of(1);
const itemsOf = (from: number, to: number, time: number): Item[] =>
  Array.from({ length: to - from }, (_, at) => ({
    version: from + at,
    time,
    fingerprint: new Uint8Array(FINGERPRINT_BYTES),
  }));

it('behaves like a sorted list, also when reopened', async () => {
  const random = seededRandom(1);
  const state = openMemoryStore();
  let inventory = await openInventory(state, NAME);
  let model: Item[] = [];
  const below = (to: number) => model.filter(({ version }) => version < to);
  const since = (from: number) => model.filter(({ version }) => version >= from);
  const text = (items: readonly Item[]) => items.map(({ version, time }) => `${version}@${time}`).join();
  for (let step = 0; step < 200; step++) {
    const from = random.below(2_000);
    const to = from + 1 + random.below(700);
    const density = random.pick([0, 0.02, 1]);
    const items = itemsOf(from, to, step).filter(() => random.chance(density));
    inventory.replace(from, to, items);
    model = [...below(from), ...items, ...since(to)];
    if (random.chance(0.3)) inventory = await inventory.save().then(() => openInventory(state, NAME));
    const version = random.below(2_700);
    expect(text(inventory.list(version, 600))).toBe(text(since(version).slice(0, 600)));
    expect(inventory.countFrom(version)).toBe(since(version).length);
    expect(inventory.before(version)?.version).toBe(below(version).at(-1)?.version);
  }
});

it('is compared in bounded steps with a page that spans many thinned snapshots', async () => {
  const log = signedLog([Array.from({ length: 9_000 }, () => new Uint8Array(32))]);
  const kept = parseSignedSnapshot(log.signedSnapshot(8_999));
  const inventory = await openInventory(openMemoryStore(), NAME);
  inventory.replace(0, Infinity, itemsOf(0, 8_999, kept.snapshot.time));
  const raise = jest.fn();
  const onSigned = jest.fn(() => Promise.resolve());
  const store = { published: () => Promise.resolve([kept]) };
  const reader = new StoreReader(
    {
      url: '',
      store,
      log: log.trust.log,
      primitives: NATIVE,
      raise,
      onFailure: raise,
      onSigned,
      hasRoom: () => true,
      recentSnapshots: 1,
    },
    inventory,
  );
  expect([await reader.relist(), inventory.countFrom(0)]).toEqual([true, 807]);
  expect([await reader.relist(), inventory.countFrom(0)]).toEqual([false, 1]);
  expect([raise.mock.calls, onSigned.mock.calls.length]).toEqual([[], 1]);
});
