// The compact encoding of pages, written from docs/reference/spec.md without code from src/. It
// validates nothing, so tests can edit the readable form and send the result as a compact page.
import { isUtf8 } from 'node:buffer';
import type { ListedEntryJson } from '../../src/core/protocol/proofs/listed-entry.ts';

const uint = (value: number, bytes: number): string => value.toString(16).padStart(2 * bytes, '0');

function sized(text: string, encoding: 'utf8' | 'base64' = 'utf8'): string {
  const bytes = Buffer.from(text, encoding);
  return uint(bytes.length, 4) + bytes.toString('hex');
}

/** In hex. */
export function compactEvent(json: ListedEntryJson): string {
  const { header, event, labels, tenant, erasedBy } = json;
  const payload = event ?? json.eventBase64;
  const members = [
    header === undefined ? '' : sized(header, 'base64'),
    payload === undefined ? '' : sized(payload, event === undefined ? 'base64' : 'utf8'),
    labels ? uint(labels.length, 2) + labels.map((label) => sized(label)).join('') : '',
    tenant ? sized(tenant.name) + tenant.key : '',
    erasedBy === undefined ? '' : uint(erasedBy, 8),
  ];
  const flags = members.reduce((sum, member, bit) => sum + (member === '' ? 0 : 2 ** bit), 0);
  const entry =
    json.eventDigest + json.hyperDigest + uint(json.time, 8) + json.indexDigest + json.headerDigest;
  return uint(json.version, 8) + entry + uint(json.kind, 1) + uint(flags, 1) + members.join('');
}

function readableEvents(base64: string): ListedEntryJson[] {
  const bytes = Buffer.from(base64, 'base64');
  let at = 0;
  const take = (length: number) => bytes.subarray(at, (at += length));
  const hex = (length: number) => take(length).toString('hex');
  const number = (length: number) => parseInt(hex(length), 16);
  const member = () => take(number(4));
  const events: ListedEntryJson[] = [];
  while (at < bytes.length) {
    const event: ListedEntryJson = {
      version: number(8),
      eventDigest: hex(32),
      hyperDigest: hex(32),
      time: number(8),
      indexDigest: hex(32),
      headerDigest: hex(32),
      kind: number(1),
    };
    const flags = number(1);
    if (flags & 1) event.header = member().toString('base64');
    const payload = flags & 2 ? member() : undefined;
    if (payload && isUtf8(payload)) event.event = payload.toString();
    else if (payload) event.eventBase64 = payload.toString('base64');
    if (flags & 4) event.labels = Array.from({ length: number(2) }, () => member().toString());
    if (flags & 8) event.tenant = { name: member().toString(), key: hex(16) };
    if (flags & 16) event.erasedBy = number(8);
    events.push(event);
  }
  return events;
}

/** Converts the events of every page in a JSON value. Only pages have the member `erasures`. */
function mapPages(json: unknown, convert: (events: unknown) => unknown): unknown {
  if (Array.isArray(json)) return json.map((item) => mapPages(item, convert));
  if (typeof json !== 'object' || json === null) return json;
  const hasEvents = (name: string) => 'erasures' in json && (name === 'entries' || name === 'events');
  return Object.fromEntries(
    Object.entries(json).map(([name, value]) => [
      name,
      hasEvents(name) ? convert(value) : mapPages(value, convert),
    ]),
  );
}

export function readable(json: unknown): unknown {
  return mapPages(json, (events) => (typeof events === 'string' ? readableEvents(events) : events));
}

const MEMBER = /^(version|\w+Digest|time|kind|header|event|eventBase64|labels|tenant|erasedBy)$/;

/** Events that the encoding cannot express, such as one without a version, stay readable. */
export function compact(json: unknown): unknown {
  return mapPages(json, (value) => {
    try {
      const events = value as ListedEntryJson[];
      const hex = events.map(compactEvent).join('');
      const isKnown = events.every((event) => Object.keys(event).every((name) => MEMBER.test(name)));
      return isKnown && !/[^0-9a-f]/.test(hex) ? Buffer.from(hex, 'hex').toString('base64') : value;
    } catch {
      return value;
    }
  });
}

function mapLines(text: string, convert: (json: unknown) => unknown): string {
  return text.replace(/[^\n]+/g, (line) =>
    line.includes('"erasures":') ? JSON.stringify(convert(JSON.parse(line))) : line,
  );
}

/** For a response or a saved proof. */
export const readableText = (text: string): string => mapLines(text, readable);

/** Edits a response or a saved proof in its readable form. */
export function editPages(text: string, edit: (text: string) => string): string {
  return mapLines(edit(readableText(text)), compact);
}
