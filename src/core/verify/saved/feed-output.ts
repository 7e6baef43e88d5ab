// Finds the checkpoints in the output of a feed, or in what a receiver has stored of it.
//
// Outsiders write the events, so only a place that no payload can reach counts:
//
//   NDJSON, also flattened   the member `checkpoint`. The payload is in or below `event`.
//   OTLP as JSON             the attribute `qed.checkpoint`. The payload is in the body.
//   OTLP, flattened          the member `qed.checkpoint`. The payload's members are beside it,
//                            under any name without the prefix `qed.`, including `checkpoint`.
import { fieldOf, fieldsOf } from '../../base/json.ts';
import { decodeDecimal, decodeJson } from '../../crypto/encoding.ts';

/** An event as a feed has sent it. Nothing in it is verified. */
export interface FeedRecord {
  readonly version: number | undefined;
  readonly checkpoint: string | undefined;
}

/** The events in one line: none if it is not from a feed, and undefined if it is not JSON. */
export function readFeedLine(line: string): readonly FeedRecord[] | undefined {
  const json = decodeJson(line);
  if (json === undefined) return undefined;
  const fields = fieldsOf(json);
  if ('qed.version' in fields || 'qed.checkpoint' in fields)
    return [recordOf(fields['qed.version'], fields['qed.checkpoint'])];
  if ('version' in fields && 'eventDigest' in fields)
    return [recordOf(fields['version'], fields['checkpoint'])];
  return listOf(json, 'resourceLogs')
    .flatMap((resource) => listOf(resource, 'scopeLogs'))
    .flatMap((scope) => listOf(scope, 'logRecords'))
    .map((record) =>
      recordOf(attributeOf(record, 'qed.version', 'intValue'), attributeOf(record, 'qed.checkpoint')),
    );
}

export const isFeedLine = (line: string): boolean => (readFeedLine(line) ?? []).length > 0;

/** Receivers store a number as text, and some store a missing field as an empty one. */
function recordOf(version: unknown, checkpoint: unknown): FeedRecord {
  return {
    version: typeof version === 'number' ? version : decodeDecimal(textOf(version) ?? ''),
    checkpoint: textOf(checkpoint),
  };
}

const textOf = (value: unknown) => (typeof value === 'string' && value !== '' ? value : undefined);

function listOf(json: unknown, name: string): readonly unknown[] {
  const list = fieldOf(json, name);
  return Array.isArray(list) ? list : [];
}

function attributeOf(record: unknown, key: string, type = 'stringValue'): unknown {
  const attribute = listOf(record, 'attributes').find((one) => fieldOf(one, 'key') === key);
  return fieldOf(fieldOf(attribute, 'value'), type);
}
