import { downloadName, nameWithPeriod } from './download-name.ts';

it.each([
  ['acme', 'events-acme-2026-03-01.qed.ndjson'],
  [null, 'events-2026-03-01.qed.ndjson'],
  ['Müller & 株式会社', 'events-Müller-株式会社-2026-03-01.qed.ndjson'],
  ['../a\u202e.exe', 'events-a-exe-2026-03-01.qed.ndjson'],
  ['x'.repeat(200), `events-${'x'.repeat(40)}-2026-03-01.qed.ndjson`],
])('names a download after the tenant %j and the local day', (tenant, name) => {
  expect(downloadName('events.qed.ndjson', tenant, new Date(2026, 2, 1, 23, 59).getTime())).toBe(name);
});

it.each([
  ['2026-10-01T00:00Z', '2026-12-31T23:59:59.999Z', '-from-2026-10-01-to-2026-12-31-UTC'],
  ['2026-10-01T14:30Z', undefined, '-from-2026-10-01T1430-UTC'],
  [undefined, '2026-10-02T00:00Z', '-to-2026-10-02T0000-UTC'],
  [undefined, undefined, ''],
])('names the period from %s to %s', (from, to, words) => {
  const [since, until] = [from, to].map((time) => (time === undefined ? undefined : Date.parse(time)));
  expect(nameWithPeriod('events.qed.ndjson', { since, until }, true)).toBe(`events${words}.qed.ndjson`);
});
