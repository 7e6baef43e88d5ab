// Name suggestions for search boxes. Nothing proves them: the log can omit or invent names.
import { QedError } from '../core/base/errors.ts';
import { fieldOf } from '../core/base/json.ts';
import { LABEL_BYTES_MAX } from '../core/protocol/labels.ts';
import { type Session } from './session.ts';
import { type ReadScope } from '../core/verify/live/read-scope.ts';
import { deadline, selectTenant, tenantName } from '../core/verify/live/session.ts';
import { postJson } from '../core/verify/live/caller.ts';

export const SUGGESTIONS_DEFAULT = 20;
/** The highest `limit` that a node accepts. */
export const SUGGESTIONS_MAX = 500;

export function suggestLabels(session: Session, text: string, { tenant }: ReadScope = {}) {
  return suggest(session, '/suggestions/labels', text, { tenant: tenantName(selectTenant(session, tenant)) });
}

export function suggestTenants(session: Session, text: string, limit?: number) {
  return suggest(session, '/suggestions/tenants', text, { limit });
}

async function suggest(
  session: Session,
  path: string,
  text: string,
  options: { readonly tenant?: string | undefined; readonly limit?: number | undefined },
): Promise<readonly string[]> {
  if (text.length > LABEL_BYTES_MAX) return [];
  const names = fieldOf(
    await session.caller.callJson(postJson(path, { text, ...options }), deadline(session)),
    'names',
  );
  if (Array.isArray(names) && names.every((name) => typeof name === 'string'))
    return names.slice(0, options.limit ?? SUGGESTIONS_DEFAULT);
  throw new QedError('server-failed', 'malformed response: expected a list of names');
}
