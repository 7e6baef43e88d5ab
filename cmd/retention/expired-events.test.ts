import { countExpired, describeExpired, ROWS_MAX } from './expired-events.ts';

it('adds up the pages of 10,000 tenants, and shows those that lose the most', async () => {
  const tenants = Array.from({ length: 10_000 }, (_, at) => ({ tenant: `t${at}`, events: at + 1 }));
  const counts = await countExpired((from) => Promise.resolve({ tenants, next: from === 0 ? 256 : null }));
  expect(counts).toHaveLength(10_000);
  const lines = describeExpired(counts).join('\n').split('\n');
  expect(lines.length).toBeLessThan(ROWS_MAX + 10);
  expect(lines[0]).toContain('100010000 events of 10000 tenants');
  expect(lines[3]).toMatch(/^"t9999" +20000$/);
  expect(lines).toContain('Not shown: 99012450 events of 9950 tenants. --json lists every tenant.');
});

it('says that nothing is lost, and quotes the names of tenants', () => {
  expect(describeExpired([])).toEqual(['No expired event is waiting to be deleted.']);
  expect(describeExpired([{ tenant: 'a\nb', events: 1 }]).join('\n')).toMatch(
    /1 event of 1 tenant,.*"a\\nb" +1/s,
  );
});

it('stops at a page that does not advance', async () => {
  await expect(countExpired(() => Promise.resolve({ tenants: [], next: 0 }))).rejects.toThrow();
});
