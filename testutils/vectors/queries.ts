// Converts the JSON queries of vectors to the verifiers' types.
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { type ReceiptQuery } from '../../src/core/protocol/proofs/receipt-verify.ts';
import { tenantFromKey } from '../../src/core/protocol/tenant.ts';
import { unhex } from '../reference/log.ts';
import { VKEY } from './cases.ts';
import { type makeReceiptVectors } from './receipts.ts';

export const TRUST = { log: parseVkey(VKEY) };

export const tenantOf = (json: { name: string; key: string } | undefined) =>
  json && tenantFromKey(nativeHash, { name: json.name, key: unhex(json.key) });

export function receiptQuery(
  query: ReturnType<typeof makeReceiptVectors>['receipts'][number]['query'],
): ReceiptQuery {
  const { events, idempotencyKey, gateway } = query;
  return {
    ...query,
    events: events.map((event) => ({
      ...event,
      payloadDigest: unhex(event.payloadDigest),
      tenant: tenantOf(event.tenant),
    })),
    idempotencyKey: idempotencyKey === undefined ? undefined : unhex(idempotencyKey),
    gateway: gateway && { ...gateway, secret: unhex(gateway.secret) },
  };
}
