// Name suggestions for search boxes. Nothing proves them: the log can omit or invent names.
import { QedError } from '../base/errors.ts';
import { fieldOf } from '../base/json.ts';
import { LABEL_BYTES_MAX } from '../protocol/labels.ts';
import { deadline, postJson, selectTenant, tenantName, type Session, type ReadScope } from './session.ts';

export const SUGGESTIONS_MAX = 20;

export function suggestLabels(session: Session, text: string, { tenant }: ReadScope = {}) {
  return suggest(session, '/suggestions/labels', text, tenantName(selectTenant(session, tenant)));
}

export function suggestTenants(session: Session, text: string) {
  return suggest(session, '/suggestions/tenants', text);
}

async function suggest(
  session: Session,
  path: string,
  text: string,
  tenant?: string,
): Promise<readonly string[]> {
  if (text.length > LABEL_BYTES_MAX) return [];
  const names = fieldOf(
    await session.caller.callJson(postJson(path, { text, tenant }), deadline(session)),
    'names',
  );
  if (Array.isArray(names) && names.every((name) => typeof name === 'string'))
    return names.slice(0, SUGGESTIONS_MAX);
  throw new QedError('server-failed', 'malformed response: expected a list of names');
}
