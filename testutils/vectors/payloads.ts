// Vectors for list responses: headers, names, and the status of each payload.
import { compact, compactEvent } from '../reference/compact.ts';
import { type ListQuery } from '../../src/core/protocol/proofs/list-proof.ts';
import { type PayloadStatus } from '../../src/core/protocol/proofs/payloads.ts';
import { base64, H, hex, START, tenantKey, type ReferenceLog } from '../reference/log.ts';
import { caseOf, NOW, sampleLog, tenantJson, VKEY, type Outcome } from './cases.ts';

function make(
  why: string,
  code: Outcome,
  query: ListQuery,
  response: unknown,
  statuses?: (PayloadStatus | null)[],
) {
  return {
    ...caseOf(why, code),
    query: { limit: 1, detail: 'payloads' as const, now: NOW, ...query },
    response: compact(response),
    statuses,
  };
}

/** The page of one version of a log that misbehaves. */
function signed(why: string, code: Outcome, from: number, change: (log: ReferenceLog) => unknown) {
  const log = sampleLog();
  change(log);
  return make(why, code, { from }, log.list(from, 1));
}

function withoutNames(why: string, code: Outcome, length: number) {
  const log = sampleLog();
  const from = log.rows.length;
  const derived = Array.from({ length: 16 }, (_, i) => `rule:${i}`);
  log.append([{ payload: 'x'.repeat(length), derived }]);
  const entries = [{ ...log.event(from), labels: undefined }];
  return make(why, code, { from }, { ...log.list(from, 1), entries });
}

function encodings(log: ReferenceLog) {
  const event = (change: object = {}) => compactEvent({ ...log.event(5), ...change });
  const text = (why: string, entries: string) =>
    make(why, 'proof-malformed', { from: 5 }, { ...log.list(5, 1), entries });
  const bytes = (why: string, digits: string) => text(why, base64(digits));
  const overwritten = (at: number, digits: string) =>
    event().slice(0, 2 * at) + digits + event().slice(2 * at + digits.length);
  const all = log.list(0, 11);
  return [
    { ...make('the readable encoding', null, { from: 0, limit: 11 }, all), response: all },
    text('whitespace in base64', `${base64(event())}\r\n\r\n`),
    bytes('a truncated event', event().slice(0, -2)),
    bytes('a trailing byte', `${event()}00`),
    bytes('a version of 2^53', overwritten(0, '0020000000000000')),
    bytes('a time of 2^53', overwritten(72, '0020000000000000')),
    bytes('an unknown flag', overwritten(145, '2f')),
    bytes('a length beyond the page', overwritten(146, 'ffffffff')),
    bytes('an erased event with a payload', event({ erasedBy: 10 })),
    bytes('a tenant without a payload', event({ event: undefined, labels: undefined })),
    bytes('257 labels', event({ labels: new Array<string>(257).fill('') })),
    bytes('a name that is not UTF-8', event({ labels: ['label'] }).replace(hex('label'), 'eda0806162')),
    bytes('an empty tenant name', event({ tenant: { name: '', key: tenantKey('acme') } })),
  ];
}

function readableForgeries(log: ReferenceLog) {
  const edited = (why: string, from: number, change: object) => {
    const response = { ...log.list(from, 1), entries: [{ ...log.event(from), ...change }] };
    return { ...make(`readable: ${why}`, 'proof-malformed', { from }, response), response };
  };
  return [
    edited('a false payload beside the true one', 1, { event: 'other', eventBase64: base64(hex('event 1')) }),
    edited('an erased event with a payload', 6, { event: 'event 6', labels: ['a'] }),
    edited('an empty tenant name', 5, { tenant: { name: '', key: tenantKey('acme') } }),
    edited('a short tenant key', 5, { tenant: { name: 'acme', key: tenantKey('acme').slice(2) } }),
    edited('a kind whose lowest byte is true', 1, { kind: 256 }),
    edited('a payload that is not a string', 1, { event: ['event 1'] }),
    edited('a header that is not base64', 1, { header: '!' }),
  ];
}

/** A verifier that hashes each name once per page must still check it for every event. */
function repeatedNames() {
  const log = sampleLog();
  log.append(['b', 'c'].map((label) => ({ payload: '', labels: ['a', label], tenant: 'acme' })));
  const second = (why: string, code: Outcome, change: object) =>
    make(
      why,
      code,
      { from: 12, limit: 2 },
      { ...log.list(12, 2), entries: [log.event(12), { ...log.event(13), ...change }] },
    );
  return [
    second('empty payloads', null, {}),
    second('the label of the previous event', 'header-mismatch', { labels: ['a', 'b'] }),
    second('another name for a repeated label', 'header-mismatch', { labels: ['other', 'c'] }),
    second('the previous tenant with another key', 'header-mismatch', {
      tenant: { name: 'acme', key: tenantKey('other') },
    }),
  ];
}

export function makePayloadVectors() {
  const log = sampleLog();
  const edited = (why: string, code: Outcome, from: number, change: object) =>
    make(why, code, { from }, { ...log.list(from, 1), entries: [{ ...log.event(from), ...change }] });
  const dropped = { event: undefined, labels: undefined, tenant: undefined };
  const preimage = base64(hex('qed blinding v2\0') + tenantKey('acme') + H(hex('event 5')));
  const early = log.list(6, 1, 'payloads', 8);
  const withErasures = (why: string, code: Outcome, change: object) =>
    make(why, code, { from: 6 }, { ...early, erasures: { ...early.erasures, ...change } });
  const expired = log.list(7, 1);
  const expiresAt = START + 8000;
  const lists = [
    make('every status', null, { from: 0, limit: 11 }, log.list(0, 11), [
      null,
      'present',
      'not-stored',
      'present',
      'present',
      'present',
      'erased',
      'expired',
      'present',
      'erased',
      'present',
    ]),
    make('entries only', null, { from: 1, detail: 'entries' }, log.list(1, 1, 'entries'), [null]),
    make('headers only', null, { from: 1, detail: 'headers' }, log.list(1, 1, 'headers'), [null]),
    make('an erasure in a later snapshot', null, { from: 6 }, early, ['erased']),
    make('at the expiry', null, { from: 7, now: expiresAt }, expired, ['expired']),
    make('before the expiry', 'payload-withheld', { from: 7, now: expiresAt - 1 }, expired),
    make('as of an earlier time', 'payload-withheld', { from: 7, asOf: expiresAt - 1 }, expired),
    make('as of a later time', 'payload-withheld', { from: 7, now: expiresAt - 1, asOf: NOW }, expired),
    edited('no label names', 'header-missing', 3, { labels: undefined }),
    withoutNames('no label names, at the size limit', 'header-missing', 10_000),
    withoutNames('no label names, which may be too long', null, 10_001),
    edited('a dropped payload', 'payload-withheld', 1, dropped),
    edited('a dropped system payload', 'payload-withheld', 10, dropped),
    edited('a dropped header and payload', 'header-missing', 1, { ...dropped, header: undefined }),
    edited('a payload without its header', 'header-missing', 1, { header: undefined }),
    edited('the header of an unstored event', 'header-mismatch', 1, {
      ...dropped,
      header: log.event(2).header,
    }),
    edited('another payload', 'payload-mismatch', 1, { event: 'other' }),
    edited('another kind', 'history-mismatch', 1, { ...dropped, kind: 7 }),
    edited('reordered label names', 'header-mismatch', 3, { labels: ['b', 'a'] }),
    edited('a missing label name', 'header-mismatch', 4, { labels: ['a'] }),
    edited('names without a payload', 'proof-malformed', 2, { labels: ['other'] }),
    edited('another tenant name', 'header-mismatch', 5, {
      tenant: { name: 'other', key: tenantKey('acme') },
    }),
    edited('a tenant on a default event', 'header-mismatch', 1, { tenant: tenantJson('acme') }),
    edited('the blinding input as the payload', 'tenant-key-missing', 5, {
      ...dropped,
      eventBase64: preimage,
    }),
    edited('a declared status', 'proof-malformed', 1, { ...dropped, bytes: 'expired' }),
    edited('erased without a proof', 'erasure-mismatch', 1, { ...dropped, erasedBy: 10 }),
    signed('the erasure of another version', 'erasure-mismatch', 1, (one) => (one.rows[1]!.erasedBy = 10)),
    signed('an erasure by another tenant', 'erasure-mismatch', 5, (one) => one.erase(5)),
    signed('an erased system event', 'erasure-mismatch', 10, (one) => one.erase(10)),
    signed('a client event posing as an erasure', 'erasure-mismatch', 1, (one) =>
      one.erase(1, undefined, { kind: 0 }),
    ),
    signed('an erasure that precedes the event', 'erasure-mismatch', 13, (one) => {
      one.append([{ payload: one.rows[10]!.payload.replace('6,6', '13,13') }], { kind: 1 });
      one.append([{ payload: 'x' }]);
      one.rows[13]!.erasedBy = 12;
    }),
    signed('a postdated erasure', 'erasure-time', 1, (one) =>
      one.erase(1, undefined, { time: NOW + 300_001 }),
    ),
    signed('a system event that expires', 'log-invalid', 12, (one) =>
      one.append([{ payload: 'x', lifetime: 1 }], { kind: 1 }),
    ),
    withErasures('erasures without consistency', 'consistency-mismatch', { consistency: [] }),
    withErasures('erasures without inclusion', 'history-mismatch', { history: [] }),
    withErasures('erasures under another checkpoint', 'snapshot-mismatch', {
      signedSnapshot: { ...log.signedSnapshot(), checkpoint: early.signedSnapshot.checkpoint },
    }),
    ...encodings(log),
    ...repeatedNames(),
    ...readableForgeries(log),
    make(
      'an unrequested false payload without its header',
      'header-missing',
      { from: 1, detail: 'entries' },
      { ...log.list(1, 1), entries: [{ ...log.event(1, 'entries'), event: 'other' }] },
    ),
  ];
  return {
    about: 'list responses; `statuses` has null for a payload that is not requested',
    vkey: VKEY,
    lists,
  };
}
