// Vectors for append responses. Most forgeries are real receipts for a request altered in transit.
import {
  base64,
  H,
  hex,
  IDEMPOTENCY_KEY,
  SEED,
  type ReferenceEvent,
  type ReferenceRequest,
} from '../reference/log.ts';
import { caseOf, NOW, OTHER_DIGEST, sampleLog, tenantJson, VKEY, type Outcome } from './cases.ts';

const SENT: readonly ReferenceEvent[] = [
  { payload: 'x', labels: ['a', 'new'] },
  { payload: 'y', labels: ['a'], tenant: 'acme', derived: ['user:bob'], lifetime: 86_400_000 },
  { payload: 'z', stored: false },
];
const SKEW = 300_000;
const MISMATCH = 'receipt-mismatch';

interface Expectations {
  idempotencyKey?: string | undefined;
  gateway?: ReferenceRequest['gateway'];
  credential?: string;
  lifetimeMinMs?: number;
  allowNotStored?: boolean;
}

function make(why: string, code: Outcome, response: unknown, expectations: Expectations = {}, sent = SENT) {
  const events = sent.map(({ payload, stored = true, labels = [], tenant }) => ({
    payloadDigest: H(hex(payload)),
    isPayloadSent: stored,
    labels,
    tenant: tenantJson(tenant),
  }));
  return {
    ...caseOf(why, code),
    query: { events, idempotencyKey: IDEMPOTENCY_KEY, now: NOW, createdAt: NOW, ...expectations },
    response,
  };
}

const logged = (request: ReferenceRequest = {}, events = SENT) =>
  sampleLog().append(events, { writer: 'app', ...request });
const altered = (change: Partial<ReferenceEvent>) => logged({}, SENT.with(0, { ...SENT[0]!, ...change }));

export function makeReceiptVectors() {
  const honest = logged();
  const edited = (change: object) => ({ ...honest, receipt: { ...honest.receipt, ...change } });
  const headers = hex(Buffer.from(honest.receipt.headers, 'base64'));
  const one = SENT.slice(1, 2);
  const { receipt, signedSnapshot } = logged({}, one);
  const single = {
    eventDigest: signedSnapshot.snapshot.eventDigest,
    version: receipt.version,
    receipt,
    signedSnapshot,
  };
  const gateway = { secret: SEED, range: 7, offset: 300 };
  const viaGateway = SENT.map((event) => ({ ...event, derived: ['gateway:7'] }));
  const delivered = logged({ gateway, writer: 'app@gateway:7' }, viaGateway);
  const asGateway = { gateway, idempotencyKey: undefined };
  const receipts = [
    make('a bulk append', null, honest),
    make('a single append', null, single, {}, one),
    make('the expected writer and lifetime', null, honest, { credential: 'app', lifetimeMinMs: 86_400_000 }),
    make('another writer', MISMATCH, honest, { credential: 'other' }),
    make('a shorter lifetime', MISMATCH, honest, { lifetimeMinMs: 86_400_001 }),
    make('another payload', MISMATCH, altered({ payload: 'w' })),
    make('a swapped label', MISMATCH, altered({ labels: ['a', 'other'] })),
    make('a dropped label', MISMATCH, altered({ labels: ['a'] })),
    make('an extra label', MISMATCH, altered({ labels: ['a', 'new', 'extra'] })),
    make('a given label repeated as derived', MISMATCH, altered({ derived: ['a'] })),
    make('another tenant', MISMATCH, altered({ tenant: 'acme' })),
    make('a link to itself', MISMATCH, altered({ falseLink: { position: 1, previous: 12 } })),
    make('a position above the version', MISMATCH, altered({ falseLink: { position: 13, previous: 1 } })),
    make('an expiry without a payload', MISMATCH, altered({ stored: false, lifetime: 1 })),
    make('a dropped event', MISMATCH, logged({}, SENT.slice(0, 2))),
    make('an extra event', MISMATCH, logged({}, [...SENT, { payload: 'w' }])),
    make('the receipt of an earlier identical request', MISMATCH, logged({ key: SEED })),
    make('logged as a system event', MISMATCH, logged({ kind: 10 }, SENT.slice(0, 1)), {}, SENT.slice(0, 1)),
    make('other versions', MISMATCH, { ...honest, versions: [12, 15] }),
    make('another event digest', MISMATCH, { ...single, eventDigest: OTHER_DIGEST }, {}, one),
    make('an edited time', MISMATCH, edited({ time: NOW })),
    make('no seed', MISMATCH, edited({ seed: null })),
    make('trailing bytes', MISMATCH, edited({ headers: base64(`${headers}00`) })),
    make('stored is 2', MISMATCH, edited({ headers: base64(`02${headers.slice(2)}`) })),
    make('a padded varint', MISMATCH, edited({ headers: base64(`018000${headers.slice(4)}`) })),
    make('an unknown field', 'proof-malformed', edited({ kind: 0 })),
    make('no idempotency key', 'receipt-keyless', logged({ key: '00'.repeat(16) }), {
      idempotencyKey: undefined,
    }),
    make('the latest time', null, logged({ time: NOW + SKEW })),
    make('the earliest time', null, logged({ time: NOW - SKEW })),
    make('postdated', 'receipt-time', logged({ time: NOW + SKEW + 1 })),
    make('backdated', 'receipt-time', logged({ time: NOW - SKEW - 1 })),
    make('a payload replaced by its digest', 'payload-not-stored', altered({ stored: false })),
    make('a digest-only log, if allowed', null, altered({ stored: false }), { allowNotStored: true }),
    make('a gateway delivery', null, delivered, asGateway),
    make('another gateway offset', MISMATCH, delivered, {
      ...asGateway,
      gateway: { ...gateway, offset: 301 },
    }),
    make(
      'another gateway range',
      MISMATCH,
      logged({ gateway, writer: 'app@gateway:8' }, viaGateway),
      asGateway,
    ),
    make('no gateway label', MISMATCH, logged({ gateway, writer: 'app@gateway:7' }), asGateway),
    make('a malformed writer', 'proof-malformed', logged({ writer: 'app\n' })),
    make(
      'a gateway receipt with a seed',
      MISMATCH,
      logged({ key: '00'.repeat(16), writer: 'app@gateway:7' }, viaGateway),
      { ...asGateway, gateway: { ...gateway, offset: 0 } },
    ),
  ];
  return { about: 'append responses, verified against the request in `query`', vkey: VKEY, receipts };
}
