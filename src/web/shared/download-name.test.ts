import { downloadName } from './download-name.ts';

it.each([
  ['acme', 'events-acme-2026-03-01.qed.ndjson'],
  [null, 'events-2026-03-01.qed.ndjson'],
  ['Müller & 株式会社', 'events-Müller-株式会社-2026-03-01.qed.ndjson'],
  ['../a\u202e.exe', 'events-a-exe-2026-03-01.qed.ndjson'],
  ['x'.repeat(200), `events-${'x'.repeat(40)}-2026-03-01.qed.ndjson`],
])('names a download after the tenant %j and the local day', (tenant, name) => {
  expect(downloadName('events.qed.ndjson', tenant, new Date(2026, 2, 1, 23, 59).getTime())).toBe(name);
});
