// The management route of qed archive skip-check. It matters only while a sole writer waits for its
// archive, and so before the node has an API. The request is kept nowhere, so it works once.
import { type IncomingMessage } from 'node:http';
import { errorTable, QedError } from '../../core/base/errors.ts';
import { checkAccess, credentialOf, type Access, type Credential } from '../http-toolkit/auth.ts';
import { errorBody, type App } from '../http-toolkit/create-server.ts';
import { type Response } from '../http-toolkit/starting-server.ts';
import { notWaiting, type ArchiveCheck } from '../runtime/archive/archive-check.ts';

const PATH = '/archive/skip-check';

/** For the starting server, which knows only the local API keys. */
export function skipCheckHandler(check: Pick<ArchiveCheck, 'problem' | 'skip'>, access: () => Access) {
  return ({ method, url, headers }: IncomingMessage): Response | undefined => {
    // A node that has not found an obstacle yet responds with `busy`, and the command retries.
    if (method !== 'POST' || url !== PATH || !check.problem) return undefined;
    try {
      // The closed log may have keys or tenants, so a node without local keys admits nobody.
      const local = { keys: access().keys, hasKeyFile: true };
      // Without a resolver, the result is not a promise.
      checkAccess(local, 'admin', credentialOf(local, headers) as Credential);
      check.skip();
      return [200, {}];
    } catch (error) {
      if (!(error instanceof QedError)) throw error;
      return [errorTable[error.code].status, errorBody(error)];
    }
  };
}

/** For the running node. */
export function skipCheckRoute(app: App): void {
  app.post(PATH, { config: { scope: 'admin' } }, () => Promise.reject(notWaiting()));
}
