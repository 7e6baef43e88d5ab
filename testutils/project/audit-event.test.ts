// The standard audit event is defined in six places, and described in a guide. A field that one of
// them lacks is rejected there, which in SQL aborts the application's transaction.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { auditFields } from '../../src/core/protocol/audit-event.ts';
import { foldName, PASSWORD_NAMES, SECRET_NAMES, VALUE_NAMES } from '../../src/core/protocol/mask-secrets.ts';
import { largeRecords } from '../vectors/large-record.ts';
import { ROOT } from './sources.ts';

/** The names within the first part of a file that matches `part`, in one spelling and order. */
function namesIn(file: string, part: RegExp, name: RegExp): readonly string[] {
  const text = part.exec(readFileSync(join(ROOT, file), 'utf8'))?.[1] ?? '';
  return Array.from(text.matchAll(name), (match) => foldName(match[1]!)).sort();
}

const RULES = 'src/core/protocol/audit-event.ts';
const ROUTE = 'src/server/api/append/audit-event-route.ts';
const SQL = 'src/delivery/relay/schema.ts';
const GO = 'sdk/go/record.go';
const PYTHON = 'sdk/python/qed_client';
const GUIDE = 'docs/guides/application.md';

const QUOTED = /["'`](\w+)["'`]/g;
const MEMBER = /^ {2}readonly (\w+)/gm;
const PROPERTY = /^ {4}(\w+):/gm;
const JSON_KEY = /"(\w+)":/g;
const GO_TAG = /json:"(\w+)/g;
const PARAMETER = /^ {8}(?!idempotency_key)(\w+):/gm;

const event = {
  validation: namesIn(RULES, /EVENT_FIELDS = \[(.*?)\]/s, QUOTED),
  payload: namesIn(RULES, /const fields = \{(.*?)\};/s, PROPERTY),
  typeScript: namesIn('src/client/audit-event.ts', /interface AuditEvent \{(.*?)\n\}/s, MEMBER),
  openApi: namesIn(ROUTE, /const auditEventBody(.*?)\n {2}\}\)/s, PROPERTY),
  sql: namesIn(SQL, /'event', 'action',(.*?)\);/s, JSON_KEY),
  go: namesIn(GO, /type AuditEvent struct(.*?)\n\}/s, GO_TAG),
  python: namesIn(`${PYTHON}/audit_event.py`, /fields = \{(.*?)\n {4}\}/s, JSON_KEY),
  pythonClient: namesIn(`${PYTHON}/client.py`, /def record\((.*?)\) ->/s, PARAMETER),
  pythonGateway: namesIn(`${PYTHON}/gateway.py`, /def record\((.*?)\) ->/s, PARAMETER),
  guide: namesIn(GUIDE, /## The fields of an event(.*?)\n#/s, /^\| `(\w+)`/gm),
};
const entity = {
  validation: namesIn(RULES, /ENTITY_FIELDS = \[(.*?)\]/s, QUOTED),
  payload: namesIn(RULES, /function readEntity(.*?)\n\}/s, PROPERTY),
  typeScript: namesIn(RULES, /interface Entity \{(.*?)\n\}/s, MEMBER),
  openApi: namesIn(ROUTE, /const entity(.*?)\n {2}\}\)/s, PROPERTY),
  sql: namesIn(SQL, /entity CONSTANT(.*)/, JSON_KEY),
  go: namesIn(GO, /type Entity struct(.*?)\n\}/s, GO_TAG),
  python: namesIn(`${PYTHON}/audit_event.py`, /_ENTITY_FIELDS = (.*)/, QUOTED),
};

it.each([
  ['the event', event],
  ['an entity', entity],
])('gives %s the same fields in every definition', (_, definitions) => {
  // The tenant is not part of the payload, so some definitions take it separately.
  const all = new Set(Object.values(definitions).flat());
  all.delete('tenant');
  expect(all).toContain('metadata');
  const missing = Object.entries(definitions).flatMap(([place, names]) =>
    [...all].filter((name) => !names.includes(name)).map((name) => `${place} lacks ${name}`),
  );
  expect(missing).toEqual([]);
});

it.each([
  ['a password', 'password', PASSWORD_NAMES],
  ['another secret', 'secret', SECRET_NAMES],
  ['a value', 'value', VALUE_NAMES],
])('lists the same names of %s in every SDK, and in the specification', (row, list, names) => {
  const expected = names.map(foldName).sort();
  expect({
    go: namesIn('sdk/go/mask.go', new RegExp(`${list}Names = (.*?)\\}`, 's'), QUOTED),
    python: namesIn(`${PYTHON}/masking.py`, new RegExp(`_${list}_NAMES = (.*?)\\}`, 'si'), QUOTED),
    spec: namesIn('docs/reference/spec.md', new RegExp(`^\\| ${row} \\|(.*)`, 'm'), QUOTED),
  }).toEqual({ go: expected, python: expected, spec: expected });
});

it('gives the same payload if an event is masked twice, as by a client and then a node', () => {
  const { records } = JSON.parse(readFileSync(join(ROOT, 'testutils/vectors/sdk.json'), 'utf8')) as {
    records: { payload: string }[];
  };
  for (const { payload } of [...records, ...largeRecords()]) {
    const { salt: _salt, ...masked } = JSON.parse(payload) as { salt: string };
    expect(auditFields(masked, 0)).toEqual(masked);
  }
});
