// Finds the routes for which requests.ts has no request.
import { type App } from '../../../src/server/http-toolkit/create-server.ts';
import { ATTACKS } from './requests.ts';

/** Ignores the routes that only an administrator may use, who can stop the log anyway. */
export function unknownRoutes({ policies }: Pick<App, 'policies'>): string[] {
  const known = new Set(ATTACKS.map(({ route }) => route));
  return [...policies]
    .filter(([route, scope]) => scope !== 'admin' && !known.has(route.replace(/^HEAD/, 'GET')))
    .map(([route]) => route);
}
