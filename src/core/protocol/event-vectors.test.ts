// Runs every verifier on the honest and forged responses of the reference log.
import { readFileSync } from 'node:fs';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { hex, unhex } from '../../../testutils/reference/log.ts';
import { GENERATORS, readVectorFile, vectorPath } from '../../../testutils/vectors/files.ts';
import { receiptQuery, tenantOf, TRUST } from '../../../testutils/vectors/queries.ts';
import { QedError } from '../base/errors.ts';
import { concatAll, decodeBase64, encodeUtf8 } from '../crypto/encoding.ts';
import { portableHash as hash } from '../crypto/hash.ts';
import { decodeHeader, encodeHeader } from './header.ts';
import { indexKey } from './labels.ts';
import { chainIdOf } from './proofs/chain-query.ts';
import { type ChainQuery } from './proofs/chain-verify.ts';
import { verifyList } from './proofs/list-proof.ts';
import { checkMemberships, parseMemberships } from './proofs/multiproof.ts';
import { payloadsCheck, countPayloads, type VerifiedEvent } from './proofs/payloads.ts';
import { verifyReceipt } from '../../../testutils/fixtures/verify-receipt.ts';
import { encodeReceiptHeaders } from './proofs/receipt.ts';
import { eventDigestOf, tenantFromSecret } from './tenant.ts';
import { verifyChain } from '../../../testutils/fixtures/run-query.ts';

function requirePayloads(events: readonly VerifiedEvent[]): void {
  const { code, message } = payloadsCheck(countPayloads(events));
  if (code) throw new QedError(code, message);
}

it.each(Object.entries(GENERATORS))('%s.json is up to date', (name, make) => {
  expect(readFileSync(vectorPath(name), 'utf8')).toBe(`${JSON.stringify(make(), null, 1)}\n`);
});

const { tenants, labels, headers } = readVectorFile('headers');

it.each(tenants)('tenant: $name', ({ secret, name, key, id, event, eventDigest }) => {
  const tenant = tenantFromSecret(hash, unhex(secret), name);
  expect([tenant.key, tenant.id, eventDigestOf(hash, encodeUtf8(event), tenant)].map(hex)).toEqual([
    key,
    id,
    eventDigest,
  ]);
});

it.each(labels)('label: $label', (vector) => {
  const chain = chainIdOf(hash, vector, tenantOf(vector.tenant));
  expect([chain.labelDigest, indexKey(hash, chain)].map(hex)).toEqual([vector.labelDigest, vector.indexKey]);
});

it.each(headers)('header: $why', ({ header, holds }) => {
  const bytes = decodeBase64(header)!;
  const decoded = decodeHeader(bytes);
  expect(decoded && hex(encodeHeader(decoded))).toBe(holds ? hex(bytes) : undefined);
});

it.each(readVectorFile('receipts').receipts)('receipt: $why', ({ query, response, code }) => {
  function verify(): void {
    const { receipt, events } = verifyReceipt(response, receiptQuery(query), TRUST, NATIVE);
    const encoded = concatAll(events.map(({ header }) => encodeHeader(header)));
    expect(hex(encodeReceiptHeaders(encoded, receipt.version, receipt.time))).toBe(hex(receipt.headers));
  }
  expect(codeOf(verify)).toBe(code ?? 'accepted');
});

it.each(readVectorFile('payloads').lists)('list: $why', ({ query, response, code, statuses }) => {
  function verify(): void {
    const { entries } = verifyList(response, query, TRUST, NATIVE);
    requirePayloads(entries);
    if (statuses) expect(entries.map(({ status }) => status ?? null)).toEqual(statuses);
  }
  expect(codeOf(verify)).toBe(code ?? 'accepted');
});

it.each(readVectorFile('chains').chains)('chain: $why', ({ query, responses, code, result }) => {
  function verify(): void {
    let next: ChainQuery | undefined = { ...query, tenant: tenantOf(query.tenant) };
    const pages = responses.map((response) => {
      const page = verifyChain(response, next!, TRUST);
      requirePayloads(page.events);
      next = page.next;
      return page;
    });
    const versions = pages.flatMap(({ matches }) => matches.map(({ version }) => version));
    expect({ versions, count: pages.at(-1)!.count, next }).toEqual(result);
  }
  expect(codeOf(verify)).toBe(code ?? 'accepted');
});

it.each(readVectorFile('memberships').memberships)(
  'memberships: $why',
  ({ proof, snapshot, eventDigests, holds }) => {
    const parsed = parseMemberships({ ...proof, signedSnapshot: { snapshot, audit: [], checkpoint: '' } });
    const code = codeOf(() =>
      checkMemberships(parsed.proof, eventDigests.map(unhex), parsed.signedSnapshot.snapshot),
    );
    expect(code === 'accepted').toBe(holds);
  },
);
