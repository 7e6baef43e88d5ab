// One small log for each rule of the format, with honest controls. Batches are one second apart.
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { nativeHash as hash } from '../../../src/core/crypto/hash-node.ts';
import { type EvidenceKind } from '../../../src/core/verify/evidence/evidence.ts';
import { type LabelLink } from '../../../src/core/protocol/header.ts';
import { labelDigest } from '../../../src/core/protocol/labels.ts';
import { recoveryEvent } from '../../../src/core/protocol/system-events/recovery.ts';
import { systemRequest, type AppendRequest } from '../../../src/server/state/request.ts';
import { type StoredPayload } from '../../../src/server/storage/segments/types.ts';
import { payloadRequest } from '../../fixtures/records.ts';
import {
  erasureOf,
  namedRetention,
  retention,
  salt,
  secret,
  userRule,
} from '../../fixtures/replay-inputs.ts';
import { type BatchInput } from '../../fixtures/signed-log.ts';
import { type EventForgery } from './forged-events.ts';
import { withTime } from './forged-log.ts';

export interface Scenario {
  readonly batches: readonly BatchInput[];
  readonly forge?: Readonly<Record<number, EventForgery>>;
  /** Changes the entry at version 1 before it is signed. */
  readonly signs?: (entry: Uint8Array) => Uint8Array;
  /** Changes the entry at version 1 after it is signed. */
  readonly serves?: (entry: Uint8Array) => Uint8Array;
  /** Changes headers and system payloads after they are signed. */
  readonly servesPrivate?: Readonly<Record<number, EventForgery>>;
  /** Changes a stored payload, removes it (null), or replaces it with a tombstone (a version). */
  readonly payload?: readonly [version: number, Partial<StoredPayload> | number | null];
  /** The conclusive evidence that an auditor must produce. */
  readonly evidence?: EvidenceKind;
}

const event = payloadRequest(['{"user":"alice"}'], { labels: [['a']] });
const other = payloadRequest(['other']);
const acme = { ...event, tenants: ['acme'] };
const digest = [new Uint8Array(32).fill(9)];
const plain = [event, event, event];
const chain = [event, event, other, event, event];
const pair = [event, payloadRequest(['one', 'two'])];
const erased = [event, erasureOf(0)];
const late = [retention(), event, erasureOf(1)];
const recoveryAt = (cut: number) =>
  systemRequest(hash, recoveryEvent, {
    salt,
    cut,
    previousVkey: 'a',
    vkey: 'b',
    acceptsDataLoss: true,
    isRevoked: false,
  });
const tenantId = new Uint8Array(16).fill(3);
const CENTURY = 100 * 365 * 86_400_000;

const as = ({ kind = 0, events }: AppendRequest): EventForgery => ({
  entry: { kind },
  systemPayload: events![0]!,
});
const derived = (...names: string[]): LabelLink[] =>
  names.map((name) => ({ labelDigest: labelDigest(hash, name, undefined), position: 0, previous: 0 }));
const linked = (position: number, previous: number): Scenario => ({
  batches: chain,
  forge: { 3: { link: { position, previous } } },
  evidence: 'false-link',
});

const ACCEPTED = /^accepted$/;
const WITHHELD = /^payload-withheld/;
const LINK = /link.*version 3|version 3.*link/;
const DERIVED = /^log-invalid.*derived labels/;
/** Peers send no tombstones: a node derives them from the logged erasures. */
const TOMBSTONE = [/does not erase it/, { 'catch-up': WITHHELD }] as const;

export const ruleViolations: readonly [
  name: string,
  Scenario,
  expected: RegExp,
  byCaller?: Record<string, RegExp>,
][] = [
  ['valid chains', { batches: chain }, ACCEPTED],
  ['a valid erasure', { batches: erased }, ACCEPTED],
  [
    'an erasure at the minimum age',
    { batches: [retention({ minimumAgeMs: 1000 }), event, erasureOf(1)] },
    ACCEPTED,
  ],
  [
    'an erasure after a hold',
    { batches: [event, retention({ hold: true }), retention(), erasureOf(0)] },
    ACCEPTED,
  ],
  [
    'repeated erasures beyond the lifetime',
    { batches: [retention({ lifetimeMs: 1 }), event, erasureOf(1), event, erasureOf(3)] },
    ACCEPTED,
  ],
  ['an expired payload', { batches: [retention({ lifetimeMs: 1 }), event], payload: [1, null] }, ACCEPTED],
  [
    'valid derived labels',
    { batches: [event, userRule, event, other, digest, event, erasureOf(5)] },
    ACCEPTED,
  ],
  [
    'a valid named tenant',
    {
      batches: [
        secret,
        userRule,
        namedRetention('acme'),
        retention({ tenant: 'acme', lifetimeMs: CENTURY }),
        acme,
        event,
        acme,
        { ...acme, events: undefined },
        erasureOf(3, 'acme'),
      ],
    },
    ACCEPTED,
  ],

  [
    'an unsigned entry',
    { batches: plain, serves: (entry) => withTime(entry, 1000) },
    /^(history-mismatch|archive-damaged).* do not match/,
  ],
  [
    'a false hyper digest',
    { batches: [event, other], signs: (entry) => entry.with(40, entry[40]! ^ 1), evidence: 'false-batch' },
    /^hyper-mismatch.*version 1/,
  ],
  [
    'a decreasing timestamp',
    { batches: plain, signs: (entry) => withTime(entry, 1), evidence: 'false-time' },
    /^time-backwards.*version 1/,
  ],
  [
    'an invalid timestamp',
    {
      batches: plain,
      signs: (entry) => withTime(entry, new Uint8Array(8).fill(255)),
      evidence: 'false-time',
    },
    /version 1 is 2\^53/,
  ],
  [
    'unequal times in a batch',
    { batches: pair, forge: { 2: { entry: { time: 1 } } }, evidence: 'false-batch' },
    /^log-invalid.*unequal times/,
  ],
  [
    'a system event that shares its batch',
    { batches: pair, forge: { 1: as(retention()) }, evidence: 'false-batch' },
    /^log-invalid.*not alone/,
  ],

  ['a link that restarts its chain', linked(0, 0), LINK],
  ['a link that omits an event', linked(1, 0), LINK],
  ['a false neighbour with the right position', linked(2, 0), LINK],
  ['a link to an event of another chain', linked(2, 2), LINK],
  ['a link to a later event', linked(2, 4), LINK],
  ['a false count', linked(3, 1), LINK],
  [
    'a false index',
    { batches: plain, forge: { 2: { entry: { indexDigest: digest[0]! } } }, evidence: 'false-batch' },
    /^index-mismatch.*version 2/,
  ],
  // An import checks the roots only at the end of a segment.
  [
    'a temporarily false index',
    { batches: plain, forge: { 1: { entry: { indexDigest: digest[0]! } } }, evidence: 'false-batch' },
    /^index-mismatch.*version 1/,
    { 'catch-up': ACCEPTED, restore: ACCEPTED },
  ],

  [
    'a label added later',
    { batches: [event, other], servesPrivate: { 1: { header: { given: derived('a') } } } },
    /header at version 1 does not match/,
  ],
  [
    'a malformed header',
    { batches: plain, forge: { 1: { header: { writer: '?' } } } },
    /^log-invalid.*header at version 1 is malformed/,
  ],
  [
    'a system event that expires',
    { batches: [retention()], forge: { 0: { header: { expiresAt: 1 } } } },
    /^log-invalid.*malformed/,
  ],
  [
    'a malformed system event',
    { batches: [retention()], forge: { 0: { systemPayload: encodeUtf8('{}') } } },
    /^log-invalid.*malformed/,
  ],
  [
    'an unsigned system payload',
    { batches: [retention({ hold: true })], servesPrivate: { 0: as(retention()) } },
    /system payload at version 0 does not match/,
  ],
  [
    'an unknown kind',
    { batches: [retention()], forge: { 0: { entry: { kind: 99 } } } },
    /^format-unsupported/,
  ],
  [
    'a second tenant secret',
    { batches: [secret, retention()], forge: { 1: as(secret) } },
    /^log-invalid.*replaces the tenant secret/,
  ],
  [
    'a tenant without a secret',
    { batches: [digest], forge: { 0: { header: { tenantId } } } },
    /^log-invalid.*tenant secret/,
  ],
  [
    'a policy of a tenant without a secret',
    { batches: [retention()], forge: { 0: { header: { tenantId } } } },
    /^log-invalid.*tenant secret/,
  ],
  [
    'a policy under a false tenant id',
    { batches: [secret, namedRetention('acme')], forge: { 1: { header: { tenantId } } } },
    /^log-invalid.*tenant id/,
  ],
  [
    'a recovery that is not at its cut',
    { batches: [event, recoveryAt(1)], forge: { 1: as(recoveryAt(0)) } },
    /^log-invalid.*its cut/,
  ],
  [
    'an event under a false tenant id',
    { batches: [secret, acme], forge: { 1: { header: { tenantId } } } },
    /tenant name that does not match/,
  ],

  [
    'an expiry without a policy',
    { batches: plain, forge: { 1: { header: { expiresAt: 1 } } } },
    /^log-invalid.*expiresAt/,
  ],
  [
    'an expiry before the minimum age',
    {
      batches: [retention({ lifetimeMs: 1 }), event],
      forge: { 0: as(retention({ lifetimeMs: 1, minimumAgeMs: 2 })) },
    },
    /^log-invalid.*expiresAt/,
  ],
  [
    'an erasure before the minimum age',
    { batches: late, forge: { 0: as(retention({ minimumAgeMs: 1001 })) } },
    /^log-invalid.*minimum age/,
  ],
  [
    'an erasure just after lowering the minimum',
    {
      batches: [retention(), event, retention(), erasureOf(1)],
      forge: { 0: as(retention({ minimumAgeMs: CENTURY })) },
    },
    /^log-invalid.*minimum age/,
  ],
  [
    'an erasure under a hold',
    { batches: late, forge: { 0: as(retention({ hold: true })) } },
    /^log-invalid.*legal hold/,
  ],
  [
    'an erasure dated in the future',
    { batches: [digest, erasureOf(0)], forge: { 1: { entry: { time: 2 * CENTURY } } } },
    /^erasure-time/,
  ],

  [
    'an omitted derived label',
    {
      batches: [userRule, event],
      forge: { 1: { header: { derived: [] } } },
      payload: [1, { labels: ['a'] }],
    },
    DERIVED,
  ],
  [
    'a false derived label',
    {
      batches: [userRule, event],
      forge: { 1: { header: { derived: derived('user:bob') } } },
      payload: [1, { labels: ['a', 'user:bob'] }],
    },
    DERIVED,
  ],
  [
    "a named tenant's omitted derived label",
    {
      batches: [secret, userRule, acme],
      forge: { 2: { header: { derived: [] } } },
      payload: [2, { labels: ['a'] }],
    },
    DERIVED,
  ],
  [
    'a derived label without a rule',
    { batches: [digest], forge: { 0: { header: { derived: derived('user:bob') } } } },
    DERIVED,
  ],
  [
    'a digest that is not marked as unparsed',
    { batches: [userRule, digest], forge: { 1: { header: { derived: [] } } } },
    DERIVED,
  ],
  [
    "another gateway's label",
    { batches: [digest], forge: { 0: { header: { writer: '@gateway:1', derived: derived('gateway:2') } } } },
    DERIVED,
  ],

  [
    'a false payload',
    { batches: plain, payload: [0, { payload: encodeUtf8('two') }] },
    /version 0 does not match its entry/,
  ],
  [
    'a false label name',
    { batches: plain, payload: [0, { labels: ['b'] }] },
    /label names that do not match/,
  ],
  [
    'a dropped tenant name',
    { batches: [secret, acme], payload: [1, { tenant: undefined }] },
    /tenant name that does not match/,
  ],
  ['a wiped payload', { batches: plain, payload: [1, null] }, WITHHELD],
  [
    'a payload wiped under a later policy',
    { batches: [event, retention({ lifetimeMs: 1 })], payload: [0, null] },
    WITHHELD,
  ],
  [
    'a payload wiped before its expiry',
    { batches: [retention({ lifetimeMs: CENTURY }), event], payload: [1, null] },
    WITHHELD,
  ],
  ['a tombstone without an erasure', { batches: plain, payload: [0, 1] }, ...TOMBSTONE],
  [
    'a tombstone that names a client event',
    { batches: [event, { ...erasureOf(0), kind: undefined }], payload: [0, 1] },
    ...TOMBSTONE,
  ],
  [
    'a tombstone that names another erasure',
    { batches: [event, event, erasureOf(1)], payload: [0, 2] },
    ...TOMBSTONE,
  ],
  [
    "a tombstone that names another tenant's erasure",
    { batches: [secret, acme, erasureOf(1)], payload: [1, 2] },
    ...TOMBSTONE,
  ],
  ['a tombstone beyond the checkpoint', { batches: plain, payload: [0, 3] }, WITHHELD],
];
