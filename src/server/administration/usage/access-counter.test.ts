import { accessEvent } from '../../../core/protocol/system-events/activity.ts';
import { randomSeed } from '../../state/request.ts';
import { AccessCounter, MINUTES_MAX, TENANTS_MAX } from './access-counter.ts';

it('merges the oldest minutes instead of growing or losing counts', () => {
  const counter = new AccessCounter();
  for (let minute = 0; minute < 100; minute++) counter.denied(minute * 60_000, '');
  const taken = counter.take(Infinity, false);
  expect(taken).toHaveLength(MINUTES_MAX);
  expect(taken[0]).toMatchObject({ minute: 0, counts: [{ denied: 41 }] });
  expect(taken.at(-1)).toMatchObject({ minute: 99 * 60_000, counts: [{ denied: 1 }] });
});

it('splits many credentials over several events, once their minute has ended', () => {
  const counter = new AccessCounter();
  for (let key = 0; key < 600; key++) counter.read(5, `key${key}`, 'reads', '');
  expect(counter.take(59_999, true)).toEqual([]);
  expect(counter.take(60_000, false).map(({ counts }) => counts.length)).toEqual([250, 250, 100]);
});

it("counts a credential's further tenants as all, also in merged minutes, in events that fit", () => {
  const counter = new AccessCounter();
  const credential = `oidc:${'x'.repeat(64)}`;
  const idOf = (number: number) => number.toString(16).padStart(32, '0');
  for (let at = 0; at < 3 * TENANTS_MAX; at++)
    counter.read(at < 1_500 ? 0 : 60_000, credential, 'reads', '', idOf(at));
  counter.read(0, 'sam', 'reads', '', idOf(0));
  for (let minute = 2; minute <= MINUTES_MAX; minute++) counter.denied(minute * 60_000, '');
  const taken = counter.take(Infinity, false).filter(({ minute }) => minute === 0);
  const counts = taken.flatMap((summary) => summary.counts);
  expect(counts).toHaveLength(TENANTS_MAX + 2);
  expect(counts.slice(-2)).toMatchObject([
    { credential, tenantId: 'all', reads: 2 * TENANTS_MAX },
    { credential: 'sam', tenantId: idOf(0) },
  ]);
  for (const summary of taken)
    expect(() =>
      accessEvent.encode({ ...summary, nodeId: 'n'.repeat(256), salt: randomSeed() }),
    ).not.toThrow();
});
