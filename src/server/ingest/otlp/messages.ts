// Message definitions for OTLP 1.x log exports. protobuf.ts and json.ts both use this table and
// return identical results.
//
// Field names follow OTLP/JSON. Unknown fields are ignored for forward compatibility, as OTLP
// requires, unless they take the place of the content.
import { QedError } from '../../../core/base/errors.ts';

/** Scalar field kinds and their decoded types. */
interface Scalars {
  text: string;
  bool: boolean;
  /** A number, or decimal digits if a number would not be exact. */
  integer: number | string;
  /** Like `integer`, or one of the strings `NaN`, `Infinity` and `-Infinity`. */
  double: number | string;
  /** A protobuf fixed32. */
  flags: number;
  /** Nanoseconds since 1970, as decimal digits. */
  time: string;
  hex: string;
  base64: string;
  /** Decoded separately, so that an invalid value does not reject the whole request. */
  lazy: unknown;
}

/** The protobuf number and kind of each field. Brackets mark repeated fields. */
export const MESSAGES = {
  Request: { resourceLogs: [1, ['ResourceLogs']] },
  ResourceLogs: { resource: [1, 'lazy'], scopeLogs: [2, ['ScopeLogs']], schemaUrl: [3, 'lazy'] },
  ScopeLogs: { scope: [1, 'lazy'], logRecords: [2, ['lazy']], schemaUrl: [3, 'lazy'] },
  Resource: {
    attributes: [1, ['KeyValue']],
    droppedAttributesCount: [2, 'integer'],
    entityRefs: [3, ['EntityRef']],
  },
  EntityRef: {
    schemaUrl: [1, 'text'],
    type: [2, 'text'],
    idKeys: [3, ['text']],
    descriptionKeys: [4, ['text']],
  },
  Scope: {
    name: [1, 'text'],
    version: [2, 'text'],
    attributes: [3, ['KeyValue']],
    droppedAttributesCount: [4, 'integer'],
  },
  LogRecord: {
    timeUnixNano: [1, 'time'],
    severityNumber: [2, 'integer'],
    severityText: [3, 'text'],
    body: [5, 'AnyValue'],
    attributes: [6, ['KeyValue']],
    droppedAttributesCount: [7, 'integer'],
    flags: [8, 'flags'],
    traceId: [9, 'hex'],
    spanId: [10, 'hex'],
    observedTimeUnixNano: [11, 'time'],
    eventName: [12, 'text'],
  },
  KeyValue: { key: [1, 'text'], value: [2, 'AnyValue'] },
  AnyValue: {
    stringValue: [1, 'text'],
    boolValue: [2, 'bool'],
    intValue: [3, 'integer'],
    doubleValue: [4, 'double'],
    arrayValue: [5, 'ArrayValue'],
    kvlistValue: [6, 'KeyValueList'],
    bytesValue: [7, 'base64'],
  },
  ArrayValue: { values: [1, ['AnyValue']] },
  KeyValueList: { values: [1, ['KeyValue']] },
  Response: { partialSuccess: [1, 'PartialSuccess'] },
  PartialSuccess: { rejectedLogRecords: [1, 'integer'], errorMessage: [2, 'text'] },
  /** google.rpc.Status, the body of an error response. */
  Status: { message: [2, 'text'] },
} as const satisfies Readonly<Record<string, Fields>>;

/** Maximum message nesting. Each array or map value uses up to three levels. */
export const DEPTH_MAX = 200;
/**
 * Maximum values in one record, resource or scope, and in the lists around them. Each is decoded
 * in one step, and an empty value takes two bytes and compresses well.
 */
export const VALUES_MAX = 150_000;

/** The values that were decoded for a message, including those of the messages in it. */
export interface ValueCount {
  values: number;
}

export function countValue(count: ValueCount): void {
  if (++count.values <= VALUES_MAX) return;
  throw new QedError('body-too-large', `an OTLP message has more than ${VALUES_MAX} values`);
}

export type MessageName = keyof typeof MESSAGES;
export type ScalarName = keyof Scalars;
type Kind = ScalarName | (string & {});
export type Fields = Readonly<Record<string, readonly [number: number, kind: Kind | readonly [Kind]]>>;

type ValueOf<K> = K extends readonly [infer Item]
  ? readonly ValueOf<Item>[]
  : K extends ScalarName
    ? Scalars[K]
    : K extends MessageName
      ? Message<K>
      : never;

/** A decoded message. Absent fields are omitted. */
export type Message<Name extends MessageName> = {
  readonly [Field in keyof (typeof MESSAGES)[Name]]?: (typeof MESSAGES)[Name][Field] extends readonly [
    number,
    infer K,
  ]
    ? ValueOf<K>
    : never;
};

/** Throws `bad-request` if the input is not such a message. Adds to `count` even then. */
export type ReadMessage = <Name extends MessageName>(
  name: Name,
  input: unknown,
  count?: ValueCount,
) => Message<Name>;

export function isMessage(kind: string): kind is MessageName {
  return kind in MESSAGES;
}

/** The fields that hold or lead to the content of log records. */
const CONTENT_FIELDS: Partial<Record<MessageName, readonly string[]>> = {
  Request: ['resourceLogs'],
  ResourceLogs: ['scopeLogs'],
  ScopeLogs: ['logRecords'],
  LogRecord: ['body', 'attributes', 'eventName'],
  KeyValue: ['value'],
  AnyValue: Object.keys(MESSAGES.AnyValue),
  ArrayValue: ['values'],
  KeyValueList: ['values'],
};

/**
 * Names the expected fields if a message has none of them. Its unknown fields then have the content
 * under an obsolete or misspelled name. Ignoring them would acknowledge unlogged data.
 */
export function missingContent(message: MessageName, read: object): string | undefined {
  const names = CONTENT_FIELDS[message];
  return !names || names.some((name) => name in read) ? undefined : `the field ${names.join(' or ')}`;
}

/** Returns a number, or a string if a JSON number cannot represent the value exactly. */
export function exactNumber(value: bigint | number): number | string {
  const number = Number(value);
  const isExact = typeof value === 'number' && !Number.isInteger(value) && Number.isFinite(value);
  return isExact || Number.isSafeInteger(number) ? number : String(value);
}
