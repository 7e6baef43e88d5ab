// The headline of an export with a proof of completeness.
import assert from 'node:assert/strict';
import {
  labelExport,
  matchesExport,
  NOW,
  rangeExport,
} from '../../../testutils/fixtures/reference-export.ts';
import { ReferenceLog, START, tenantKey, unhex } from '../../../testutils/reference/log.ts';
import { verifyFile, type FileRequest } from '../../client/verify-file.ts';
import { parseTrust } from '../../core/verify/trust.ts';
import { describeFile, headingOf, verifySavedFile } from './verify-file.ts';

const tenant = 'acme';
const log = new ReferenceLog();
for (const payload of 'abc') log.append([{ payload, tenant, labels: [payload, 'date:2023-11-14'] }]);
const trust = parseTrust(log.signer.vkey);
const AS_OF = 'as of 2023-11-14 22:13:22 UTC';

const headline = async (file: string, request?: FileRequest) =>
  headingOf(await verifySavedFile(file, trust, NOW, request));

it('says that no event is missing, and names the tenant only if its key confirms it', async () => {
  const file = labelExport(log, { tenant });
  const rest = `${AS_OF}. No event is missing, by the index`;
  expect(await headline(file)).toBe(`Verified: 3 events of one tenant, ${rest}`);
  expect(await headline(file, { tenant })).toBe(`Verified: 3 events of one tenant, ${rest}`);
  expect(await headline(file, { tenant: { name: tenant, key: unhex(tenantKey(tenant)) } })).toBe(
    `Verified: 3 events of "acme", ${rest}`,
  );
  expect(await headline(file, { tenant: { name: tenant, key: unhex(tenantKey('other')) } })).not.toMatch(
    /acme|missing/,
  );
});

it.each([
  [{ clauses: [['a', 'b'], ['a']] }, 'with the label "a" or the label "b", and with the label "a"'],
  [{ clauses: [['a', '\u202e']] }, 'with the label "a" or the label "\\u202e"'],
  [{ clauses: [['a'], ['date:2023-11-14']] }, 'with the label "a", dated on the UTC day 2023-11-14'],
  [{ limit: 1 }, 'limited to the newest 1'],
  [{ limit: 1, order: 'asc' }, 'limited to the oldest 1'],
  [{ from: 1, to: 1 }, 'from version 1, up to version 1'],
  [{ since: START + 2_000 }, 'logged at or after 2023-11-14 22:13:22.000 UTC'],
  [{ until: START }, 'logged at or before 2023-11-14 22:13:20.000 UTC'],
] as const)('states the selection %j', async (query, words) => {
  expect(await headline(labelExport(log, { tenant, ...query }))).toBe(
    `Verified: 1 event of one tenant, ${words}, ${AS_OF}. Within that selection, no event is missing, by the index`,
  );
});

it('needs no index for consecutive versions', async () => {
  expect(await headline(rangeExport(log))).toBe(
    `Verified: 3 events of the log, ${AS_OF}. No event is missing`,
  );
  expect(await headline(rangeExport(log, 1))).toMatch(/from version 1, .* Within that selection/);
  expect(await headline(rangeExport(log, 0, 1))).toMatch(/up to version 1, .* Within that selection/);
});

it('makes no such claim for matches, a count, or a tenant that may be invented', async () => {
  for (const file of [
    matchesExport(log, [0, 1, 2]),
    labelExport(log, { tenant, limit: 0 }),
    labelExport(log, { tenant: 'invented' }),
  ])
    expect(await headline(file)).not.toMatch(/no event is missing/i);
});

it('counts erased events, also if the file is too large to list them', async () => {
  const erased = new ReferenceLog();
  erased.append([{ payload: 'a' }, { payload: 'b' }]);
  erased.erase(0);
  const checked = await verifyFile(labelExport(erased), { now: NOW }, trust);
  assert(checked.content.kind === 'label');
  const large = { ...checked, content: { ...checked.content, events: undefined } };
  expect(describeFile(large, trust, {}).title).toMatch(/by the index; 1 event erased or expired$/);
});
