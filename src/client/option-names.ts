// The options that the client's methods accept.
import { type OptionNames } from '../base/options.ts';
import { type AddOptions, type BulkOptions } from './append.ts';
import { type ExportOptions } from './export.ts';
import { type FindOptions } from './find.ts';
import { type FollowOptions, type ListOptions, type Selection } from './list.ts';
import { type ReadOptions, type TenantReadOptions } from './proof-requests.ts';
import { type SuggestLabelsOptions, type SuggestOptions } from './suggestions.ts';
import { type ViewerTokenOptions } from './viewer-token.ts';

export const ADD: OptionNames<AddOptions> = {
  idempotencyKey: true,
  labels: true,
  tenant: true,
  keyCreatedAt: true,
};
export const BULK: OptionNames<BulkOptions> = { ...ADD, tenants: true };
export const READ: OptionNames<ReadOptions> = { linearizable: true };
export const TENANT_READ: OptionNames<TenantReadOptions> = { ...READ, tenant: true };
export const EVENT: OptionNames<ReadOptions & Selection> = { ...TENANT_READ, label: true };
export const FIND: OptionNames<FindOptions> = {
  ...TENANT_READ,
  since: true,
  until: true,
  order: true,
  limit: true,
  digestsOnly: true,
  byField: true,
  keepProof: true,
  maxPages: true,
};
const STREAM = {
  tenant: true,
  label: true,
  byField: true,
  onVerdict: true,
  from: true,
} as const;
export const LIST: OptionNames<ListOptions> = { ...READ, ...STREAM, to: true, detail: true };
export const EXPORT: OptionNames<ExportOptions> = { ...READ, ...STREAM, to: true, format: true, order: true };
export const FOLLOW: OptionNames<FollowOptions> = { ...STREAM, detail: true, signal: true, onError: true };
export const SUGGEST: OptionNames<SuggestOptions> = { limit: true };
export const SUGGEST_LABELS: OptionNames<SuggestLabelsOptions> = { ...SUGGEST, tenant: true };
export const VIEWER_TOKEN: OptionNames<ViewerTokenOptions> = {
  tenant: true,
  label: true,
  ttlSeconds: true,
  consoleUrl: true,
};
