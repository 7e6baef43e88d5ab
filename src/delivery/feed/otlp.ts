// --format otlp: encodes matches as OTLP log records, and reads the responses of OTLP/HTTP.
import { ByteWriter, viewOf } from '../../core/base/bytes.ts';
import { ifValid } from '../../core/base/errors.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { concatAll, decodeJson, encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { readJson } from '../../server/ingest/otlp/json.ts';
import { MESSAGES } from '../../server/ingest/otlp/messages.ts';
import { readProtobuf } from '../../server/ingest/otlp/protobuf.ts';
import { lacksLabels } from '../../core/protocol/proofs/payloads.ts';
import { policyTenantId } from '../../core/verify/logged-event.ts';
import { type Names } from './names/parties.ts';
import { type Acknowledgement, type Protocol } from './protocol.ts';
import { parseStructured, type JsonValue } from './structured-payload.ts';

const { Request, ResourceLogs, Resource, ScopeLogs, LogRecord, KeyValue, AnyValue } = MESSAGES;
const { ArrayValue, KeyValueList } = MESSAGES;

// VictoriaLogs acknowledges, and then drops, a record with more than 1,000 fields, a field name of
// more than 128 bytes, or more than 2 MiB. It encodes arrays again, at up to six times their size.
const LEAVES_MAX = 900;
const NAME_BYTES_MAX = 128;
const MAP_BYTES_MAX = 200_000;
/** A double preserves every decimal of this many digits. */
const DOUBLE_DIGITS = 15;
const VARINT = 0;
const FIXED64 = 1;
const SIZED = 2;

type Field = readonly [number: number, kind: unknown];

export const OTLP: Protocol = {
  contentType: 'application/x-protobuf',
  encode: (match, checkpoint, names) => sized(ScopeLogs.logRecords, ...logRecord(match, checkpoint, names)),
  join: (records) =>
    sized(
      Request.resourceLogs,
      sized(ResourceLogs.resource, pair(Resource.attributes, 'service.name', 'qed')),
      sized(ResourceLogs.scopeLogs, concatAll(records)),
    ),
  isRetryable: (status) => [429, 502, 503, 504].includes(status),
  readAcknowledgement,
  readError: (body) => ifValid(() => readProtobuf('Status', body).message),
};

function logRecord(match: Match, checkpoint?: string, names?: Names): readonly Uint8Array[] {
  const { version, time, searchTime, kind, labels, erasure } = match;
  const integer = (value: number): JsonValue => ({ number: String(value) });
  const attributes: Record<string, JsonValue | undefined> = {
    version: integer(version),
    digest: encodeHex(match.eventDigest),
    tenant: match.tenant,
    tenant_id: policyTenantId(match),
    labels: labels && [...labels],
    labels_missing: lacksLabels(match) || undefined,
    writer: match.writer,
    kind: integer(kind),
    payload_status: match.payloadStatus,
    erased_by: erasure && integer(erasure.version),
    verified: match.verified,
    checkpoint,
    unverified_names: names && parseStructured(JSON.stringify(names)),
  };
  return [
    // OTLP has no times before 1970.
    nanoseconds(LogRecord.timeUnixNano, searchTime > 0 ? searchTime : time),
    sized(LogRecord.body, body(match)),
    ...Object.entries(attributes).flatMap(([name, value]) =>
      value === undefined ? [] : [pair(LogRecord.attributes, `qed.${name}`, value)],
    ),
    nanoseconds(LogRecord.observedTimeUnixNano, time),
  ];
}

function body({ payload, text, payloadStatus }: Match): Uint8Array {
  if (!payload) return anyValue(new Map([['qed:payload', payloadStatus]]));
  if (text === undefined) return sized(AnyValue.bytesValue, payload);
  const root = payload.length <= MAP_BYTES_MAX ? parseStructured(text) : undefined;
  return anyValue(root instanceof Map && leavesOf(root) <= LEAVES_MAX && hasSafeNames(root) ? root : text);
}

/** Counts scalars and empty containers, each of which can become a field. */
function leavesOf(value: JsonValue): number {
  if (!(value instanceof Map || Array.isArray(value))) return 1;
  return [...value.values()].reduce<number>((sum, member) => sum + leavesOf(member), 0) || 1;
}

/** Receivers join nested names with dots, and a writer must not forge an attribute with them. */
function hasSafeNames(map: ReadonlyMap<string, JsonValue>, prefix = ''): boolean {
  return [...map].every(([key, member]) => {
    const name = prefix === '' ? key : `${prefix}.${key}`;
    if (/^qed(?:$|[._])/.test(name) || Buffer.byteLength(name) > NAME_BYTES_MAX) return false;
    return !(member instanceof Map) || hasSafeNames(member, name);
  });
}

/** The fields of an AnyValue. Null has none. */
function anyValue(value: JsonValue): Uint8Array {
  if (value === null) return new Uint8Array(0);
  if (typeof value === 'string') return sized(AnyValue.stringValue, encodeUtf8(value));
  if (typeof value === 'boolean') return varint(AnyValue.boolValue, BigInt(value));
  if (Array.isArray(value))
    return sized(AnyValue.arrayValue, concatAll(value.map((one) => sized(ArrayValue.values, anyValue(one)))));
  if (!(value instanceof Map)) return numberValue(value.number);
  const pairs = [...value].map(([name, member]) => pair(KeyValueList.values, name, member));
  return sized(AnyValue.kvlistValue, concatAll(pairs));
}

/** A number that neither an int64 nor a double preserves becomes a string. */
function numberValue(text: string): Uint8Array {
  if (/^-?\d+$/.test(text)) {
    const integer = BigInt(text);
    return BigInt.asIntN(64, integer) === integer ? varint(AnyValue.intValue, integer) : anyValue(text);
  }
  const double = Number(text);
  const digits = text.replace(/[eE].*|\D/g, '').replace(/^0+/, '').length;
  const isExact = String(double) === text || (digits <= DOUBLE_DIGITS && (double !== 0 || digits === 0));
  if (!isExact) return anyValue(text);
  return fixed64(AnyValue.doubleValue, (view) => view.setFloat64(0, double, true));
}

function pair(field: Field, name: string, value: JsonValue): Uint8Array {
  return sized(field, sized(KeyValue.key, encodeUtf8(name)), sized(KeyValue.value, anyValue(value)));
}

function nanoseconds(field: Field, milliseconds: number): Uint8Array {
  return fixed64(field, (view) => view.setBigUint64(0, BigInt(milliseconds) * 1_000_000n, true));
}

const tagged = ([number]: Field, wireType: number): ByteWriter =>
  new ByteWriter().varint(number * 8 + wireType);

function sized(field: Field, ...parts: readonly Uint8Array[]): Uint8Array {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return concatAll([tagged(field, SIZED).varint(length).finish(), ...parts]);
}

function varint(field: Field, value: bigint): Uint8Array {
  const out = tagged(field, VARINT);
  let rest = BigInt.asUintN(64, value);
  for (; rest >= 128n; rest >>= 7n) out.u8(Number(rest & 127n) | 128);
  return out.u8(Number(rest)).finish();
}

function fixed64(field: Field, write: (view: DataView) => void): Uint8Array {
  const bytes = new Uint8Array(8);
  write(viewOf(bytes));
  return tagged(field, FIXED64).bytes(bytes).finish();
}

/** Also reads JSON, with which some receivers respond to protobuf. */
function readAcknowledgement(response: Uint8Array): Acknowledgement | undefined {
  const json = decodeJson(response);
  const message = ifValid(() =>
    json === undefined ? readProtobuf('Response', response) : readJson('Response', json),
  );
  const { rejectedLogRecords = 0, errorMessage = '' } = message?.partialSuccess ?? {};
  return message && { rejected: Number(rejectedLogRecords), reason: errorMessage };
}
