// Converts an OpenTelemetry log export to events. Each log record becomes one canonical
// JSON object with all its fields, its resource and its scope.
//
//   { "attributes": { "enduser.id": "alice", "amount": 10 }, "body": "paid", "severityNumber": 9,
//     "resource": { "attributes": { "service.name": "shop" } }, "scope": { "name": "payments" },
//     "timeUnixNano": "1770000000000000000" }
//
// Protobuf and JSON encodings of a record produce the same event.
import { canonicalJson } from '../../crypto/canonical.ts';
import { decodeUtf8, encodeBase64 } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { UNPARSED_MEMBER } from '../../protocol/label-rules/derive.ts';
import { RequestBudget } from '../request-budget.ts';
import { JsonText } from './json-text.ts';
import { type Message, type ReadMessage } from './messages.ts';

/** What each record counts as repeated bytes, in addition to its resource and scope. */
const RECORD_BYTES_MIN = 64;

/** Records of one resource and scope, not yet read. */
interface Group {
  readonly read: ReadMessage;
  readonly resource: Origin;
  readonly scope: Origin;
  readonly records: readonly unknown[];
}

/** A resource or scope. */
interface Origin {
  readonly json: Json;
  /** Measured once, because a large resource can have any number of scopes. */
  readonly bytes: number;
  readonly error?: string;
}

type Json = Readonly<Record<string, unknown>>;

/**
 * Parses everything except the records, one group at a time. Throws if the input is not a log
 * export or exceeds the budget, so take all groups before appending any record.
 *
 * Records are not charged: each is decoded alone, and only its event is kept.
 */
export function* openExport(read: ReadMessage, input: unknown): Generator<Group> {
  const budget = new RequestBudget();
  const readAndSpend: ReadMessage = (name, message) => {
    const count = { values: 0 };
    try {
      return read(name, message, count);
    } finally {
      budget.spend('values', count.values);
    }
  };
  for (const { resource: fields, scopeLogs = [], schemaUrl } of readAndSpend('Request', input).resourceLogs ??
    []) {
    const scopes = scopeLogs.filter(({ logRecords = [] }) => logRecords.length > 0);
    if (scopes.length === 0) continue;
    const resource = readOrigin(readAndSpend, 'Resource', fields, schemaUrl);
    for (const each of scopes) {
      const scope = readOrigin(readAndSpend, 'Scope', each.scope, each.schemaUrl);
      const records = each.logRecords!;
      budget.spend('repeatedBytes', records.length * (RECORD_BYTES_MIN + resource.bytes + scope.bytes));
      budget.check('values');
      budget.check('repeatedBytes');
      yield { read, resource, scope, records };
    }
  }
}

/** Accepts invalid input, because a collector sends the records of many applications together. */
function readOrigin(read: ReadMessage, name: 'Resource' | 'Scope', input: unknown, url: unknown): Origin {
  try {
    const schemaUrl = url instanceof Uint8Array ? decodeUtf8(url) : (url ?? '');
    if (typeof schemaUrl !== 'string') throw new QedError('bad-request', 'schemaUrl: expected a string');
    const json = plainMessage({ ...(input === undefined ? {} : read(name, input)), schemaUrl });
    // The array adds the level that the event will add.
    return { json, bytes: canonicalJson([json]).length };
  } catch (error) {
    const invalid = {
      ...describeInvalid(error, input),
      ...(url === undefined ? {} : { schemaUrl: encodingOf(url) }),
    };
    const json = { 'qed:invalid': invalid };
    return { json, bytes: canonicalJson(json).length, error: invalid.error };
  }
}

/**
 * Yields an event for each record, even an invalid one: an attacker may control its values, and
 * exporters never resend a rejected record.
 */
export function* readEvents(groups: Iterable<Group>): Generator<{ event: string; error?: string }> {
  for (const group of groups) {
    const originError = group.resource.error ?? group.scope.error;
    for (const record of group.records) {
      try {
        yield { event: eventOf(group, record), ...(originError === undefined ? {} : { error: originError }) };
      } catch (error) {
        const invalid = describeInvalid(error, record);
        yield {
          event: withOrigin({ 'qed:invalid': invalid, ...UNPARSED_MEMBER }, group),
          error: invalid.error,
        };
      }
    }
  }
}

function describeInvalid(error: unknown, input: unknown): Json & { readonly error: string } {
  if (!(error instanceof QedError)) throw error;
  // An error message can quote invalid Unicode.
  return { error: error.message.replaceAll(/\p{Cs}/gu, '\ufffd'), ...encodingOf(input) };
}

function encodingOf(record: unknown): Json {
  if (record === undefined) return {};
  if (record instanceof Uint8Array) return { protobuf: encodeBase64(record) };
  return { json: record instanceof JsonText ? decodeUtf8(record.bytes) : JSON.stringify(record) };
}

function eventOf(group: Group, record: unknown): string {
  const { body, ...fields } = group.read('LogRecord', record);
  return withOrigin({ ...plainMessage(fields), ...(body ? { body: plainValue(body) } : {}) }, group);
}

function withOrigin(fields: Json, { resource, scope }: Group): string {
  return canonicalJson({
    ...fields,
    ...(isEmpty(resource.json) ? {} : { resource: resource.json }),
    ...(isEmpty(scope.json) ? {} : { scope: scope.json }),
    // Otherwise a query by a field of the resource or scope would omit the event without notice.
    ...((resource.error ?? scope.error) === undefined ? {} : UNPARSED_MEMBER),
  });
}

/**
 * Converts attributes to an object. Omits zero and empty fields, which protobuf cannot distinguish
 * from absent ones.
 */
function plainMessage({
  attributes = [],
  ...fields
}: Json & { readonly attributes?: readonly Message<'KeyValue'>[] | undefined }): Json {
  const present = Object.entries(fields).filter(([, value]) => {
    return value !== undefined && value !== '' && value !== 0 && value !== '0';
  });
  return {
    ...Object.fromEntries(present),
    ...(attributes.length === 0 ? {} : { attributes: plainMap(attributes) }),
  };
}

function plainMap(pairs: readonly Message<'KeyValue'>[]): Json {
  const map = new Map(pairs.map(({ key = '', value = {} }) => [key, plainValue(value)]));
  if (map.size === pairs.length) return Object.fromEntries(map);
  throw new QedError('bad-request', 'two attributes have the same name');
}

function plainValue(value: Message<'AnyValue'>): unknown {
  if (Object.keys(value).length > 1) throw new QedError('bad-request', 'a value has more than one type');
  if (value.arrayValue) return (value.arrayValue.values ?? []).map(plainValue);
  if (value.kvlistValue) return plainMap(value.kvlistValue.values ?? []);
  const { stringValue, boolValue, intValue, doubleValue, bytesValue } = value;
  return stringValue ?? boolValue ?? intValue ?? doubleValue ?? bytesValue ?? null;
}

function isEmpty(json: Json): boolean {
  return Object.keys(json).length === 0;
}
