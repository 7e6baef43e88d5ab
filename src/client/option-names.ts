// The options that the client's methods accept.
import { SWITCH, type OptionNames } from '../base/options.ts';
import { LIST_DETAILS } from '../protocol/proofs/list-proof.ts';
import { type AddOptions, type BulkOptions } from './append/append.ts';
import { type FindOptions } from './find.ts';
import { type ListOptions, type Selection } from './list.ts';
import { type TenantReadOptions } from './proof-requests.ts';
import { type SearchOptions } from './search/api.ts';
import { type SuggestLabelsOptions, type SuggestOptions } from './suggestions.ts';
import { type ViewerTokenOptions } from './viewer-token.ts';

const ORDERS = ['asc', 'desc'];

export const ADD: OptionNames<AddOptions> = {
  idempotencyKey: true,
  labels: true,
  tenant: true,
  keyCreatedAt: true,
};
export const BULK: OptionNames<BulkOptions> = { ...ADD, tenants: true };
export const TENANT_READ: OptionNames<TenantReadOptions> = { tenant: true };
export const EVENT: OptionNames<Selection> = { ...TENANT_READ, label: true };
export const FIND: OptionNames<FindOptions> = {
  ...TENANT_READ,
  since: true,
  until: true,
  order: ORDERS,
  limit: true,
  digestsOnly: SWITCH,
  keepProof: SWITCH,
};
export const SEARCH: OptionNames<SearchOptions> = {
  mentions: SWITCH,
  tenant: true,
  system: SWITCH,
  from: true,
  to: true,
  since: true,
  until: true,
  time: ['event', 'log'],
  order: ORDERS,
  limit: true,
  budget: true,
  signal: true,
  onProgress: true,
};
export const LIST: OptionNames<ListOptions> = {
  ...EVENT,
  onVerdict: true,
  from: true,
  to: true,
  detail: LIST_DETAILS,
};
export const SUGGEST: OptionNames<SuggestOptions> = { limit: true };
export const SUGGEST_LABELS: OptionNames<SuggestLabelsOptions> = { ...SUGGEST, tenant: true };
export const VIEWER_TOKEN: OptionNames<ViewerTokenOptions> = {
  tenant: true,
  label: true,
  ttlSeconds: true,
  consoleUrl: true,
};
