// Tells a writer which label rules could not index the events that it has appended.
import { type FastifyRequest } from 'fastify';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { type Reader } from '../../runtime/read/reader.ts';
import { type Added } from '../../runtime/write/proposer.ts';
import { decodeHeader } from '../../../core/protocol/header.ts';
import { REPORT_UNINDEXED_HEADER, unindexedAmong } from '../../../core/protocol/label-rules/unindexed.ts';
import { effectiveRules } from '../../../core/protocol/system-events/label-rules.ts';
import { tenantFromSecret } from '../../../core/protocol/tenant.ts';
import { type AppendRequest } from '../../state/request.ts';

/** The tenant of each appended event. */
export type Tenants = AppendRequest['tenants'];

/** The names of the current rules that could not index one of the events, which must be loaded. */
export function unindexedRules(reader: Reader, added: Added, tenants: Tenants): string[] {
  const { view } = reader;
  const names = reader.headers(added.versionFirst, added.versionFirst + added.count).flatMap((bytes, i) => {
    const header = decodeHeader(bytes)!;
    const name = tenants?.[i];
    const ruleNames = effectiveRules(view, header.tenantId).map((rule) => rule.name);
    if (ruleNames.length === 0) return [];
    const tenant = name === undefined ? undefined : tenantFromSecret(hash, view.tenantSecret!, name);
    return unindexedAmong(hash, ruleNames, header, tenant);
  });
  return [...new Set(names)];
}

/** Adds `unindexed` to a receipt only on request, because verifiers reject unknown fields. */
export function withUnindexed(
  json: string,
  request: FastifyRequest,
  reader: Reader,
  added: Added,
  tenants: Tenants,
): string {
  if (request.headers[REPORT_UNINDEXED_HEADER] !== 'true') return json;
  const names = unindexedRules(reader, added, tenants);
  return names.length === 0 ? json : `${json.slice(0, -1)},"unindexed":${JSON.stringify(names)}}`;
}
