// What a verified file proves about the caller's request. Uncovered parts are incomplete.
import { rejectUnknownOptions, type OptionNames } from '../base/options.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { type VerifiedMembership, type VerifiedSnapshot } from '../protocol/proofs/verify.ts';
import { type Tenant } from '../protocol/tenant.ts';
import {
  appendCheck,
  consistencyCheck,
  inclusionCheck,
  membershipCheck,
  passed,
  rangeCheck,
  unprovenTenant,
  type Check,
  type CheckName,
} from '../verify/checks.ts';
import { type VerifiedExport } from './export-rows.ts';
import { countsCheck } from '../verify/logged-event.ts';
import { clausesOf, describeQuery } from '../verify/queries/label-run.ts';
import { type BundleQuery } from './saved-fields.ts';
import { type VerifiedFind } from './saved-label.ts';
import { type VerifiedSavedReceipt } from './saved-receipt.ts';
import { type VerifiedTlogProof } from './tlog-proof.ts';

export type VerifiedBundle =
  | ({
      readonly kind: 'membership';
      readonly eventDigest: Uint8Array;
      readonly queryVersion: number;
    } & VerifiedMembership)
  | { readonly kind: 'incremental'; readonly start: VerifiedSnapshot; readonly end: VerifiedSnapshot }
  | ({ readonly kind: 'snapshot' } & VerifiedSnapshot)
  | VerifiedSavedReceipt
  | VerifiedFind;

export type FileContent =
  | VerifiedBundle
  | ({ readonly kind: 'export' } & VerifiedExport)
  | ({ readonly kind: 'tlog-proof'; readonly eventDigest: Uint8Array } & VerifiedTlogProof);

export const REQUEST_OPTIONS: OptionNames<BundleQuery> = {
  eventDigest: true,
  version: true,
  label: true,
  tenant: true,
  payloadsAsOf: true,
  now: true,
};

/** The checks that the caller requires of a file, whatever the file contains. */
export function requestedChecks(request: BundleQuery): readonly CheckName[] {
  const { eventDigest, version, label, tenant, payloadsAsOf } = rejectUnknownOptions(
    'cannot verify the file',
    request,
    REQUEST_OPTIONS,
  );
  const names: CheckName[] = [];
  if (eventDigest !== undefined || version !== undefined) names.push('event');
  if (label !== undefined) names.push('label');
  // With an event, the tenant is checked only if the event is present.
  if (tenant !== undefined && !eventDigest) names.push('tenant');
  if (payloadsAsOf) names.push('payloads');
  return names;
}

export function fileChecks(content: FileContent, request: BundleQuery): readonly Check[] {
  const checks = contentChecks(content, request);
  const missing = requestedChecks(request).filter((name) => !checks.some((check) => check.name === name));
  return [
    ...checks,
    ...missing.map((name): Check => ({
      name,
      status: 'incomplete',
      message: `a file of kind ${content.kind} has no proof for the requested ${name}`,
    })),
  ];
}

function contentChecks(content: FileContent, request: BundleQuery): readonly Check[] {
  switch (content.kind) {
    case 'snapshot':
      return [];
    case 'membership':
      return [membershipCheck(content), ...unprovenTenant(content.exists, request.tenant)];
    case 'incremental':
      return [consistencyCheck(content.start.snapshot.version, content.end.snapshot.version)];
    case 'label':
      return [
        content.statement,
        ...tenantChecks(content.tenant, content.events.length > 0, request),
        ...(content.isCountOnly ? [] : [countsCheck(content.payloads)]),
      ];
    case 'export':
      return [
        content.selection?.statement ?? rangeCheck(content),
        ...tenantChecks(content.selection?.tenant, content.events > 0, request),
        countsCheck(content.payloads),
      ];
    case 'tlog-proof':
      return [presenceCheck(content, content.size - 1, request), ...unprovenTenant(true, request.tenant)];
    case 'receipt': {
      const event = content.events[0]!;
      return [
        appendCheck(content),
        ...(request.eventDigest ? [presenceCheck(event, content.snapshot.version, request)] : []),
        ...givenLabelChecks(content, request),
        ...(request.tenant === undefined ? [] : tenantChecks(event.tenant, true, request)),
      ];
    }
  }
}

/** Without an event, a label requests all of its events, which a receipt does not prove. */
function givenLabelChecks({ events }: VerifiedSavedReceipt, { eventDigest, label }: BundleQuery): Check[] {
  if (!eventDigest || label === undefined) return [];
  const clauses = clausesOf(label);
  const event = events.find(({ labels = [] }) =>
    clauses.every((clause) => clause.some((one) => labels.includes(one))),
  );
  if (!event || clauses.length === 0) return [];
  return [passed('label', `version ${event.version} has ${describeQuery(clauses)}`)];
}

function presenceCheck(
  event: { readonly eventDigest: Uint8Array; readonly version: number },
  last: number,
  { version = last }: BundleQuery,
): Check {
  if (version >= event.version && version <= last) return inclusionCheck(event.eventDigest, event.version);
  // The event may also have been logged earlier, so this is not a proof of absence.
  return {
    name: 'event',
    status: 'incomplete',
    message: `the proof covers versions ${event.version} to ${last}, not ${version}`,
  };
}

/** Any invented key yields empty chains, so the key in a file cannot prove an empty result. */
function tenantChecks(
  tenant: Tenant | undefined,
  hasEvents: boolean,
  request: BundleQuery,
): readonly Check[] {
  if (!tenant) return [];
  const name = JSON.stringify(tenant.name);
  if (typeof request.tenant === 'object') return [passed('tenant', `${name}, by the given tenant key`)];
  const message = `id ${encodeHex(tenant.id)}; the name ${name} is unconfirmed without the tenant key`;
  return [
    hasEvents
      ? passed('tenant', message)
      : { name: 'tenant', status: 'incomplete', code: 'tenant-key-missing', message },
  ];
}
