// Name suggestions for search boxes. Nothing proves them: the log can omit or invent names.
import { omitUndefined } from '../base/options.ts';
import { QedError } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { LABEL_BYTES_MAX } from '../protocol/labels.ts';
import { deadline, postJson, tenantName, type Session, type TenantOption } from './session.ts';

export interface SuggestOptions {
  /** At most 100. Default: 20. */
  readonly limit?: number | undefined;
}

export interface SuggestLabelsOptions extends SuggestOptions {
  /** Default: the client's tenant. */
  readonly tenant?: TenantOption;
}

export function suggestLabels(session: Session, text: string, options: SuggestLabelsOptions = {}) {
  const tenant = tenantName(options.tenant ?? session.tenant);
  return suggest(session, '/suggestions/labels', {
    text,
    ...omitUndefined({ tenant, limit: options.limit }),
  });
}

export function suggestTenants(session: Session, text: string, { limit }: SuggestOptions = {}) {
  return suggest(session, '/suggestions/tenants', { text, limit });
}

async function suggest(
  session: Session,
  path: string,
  body: SuggestLabelsOptions & { readonly text: string },
): Promise<readonly string[]> {
  if (body.text.length > LABEL_BYTES_MAX) return [];
  const names = fieldOf(await session.caller.callJson(postJson(path, body), deadline(session)), 'names');
  if (Array.isArray(names) && names.every((name) => typeof name === 'string'))
    return names.slice(0, body.limit ?? 20);
  throw new QedError('server-failed', 'malformed response: expected a list of names');
}
