// The routes of features that both the API and the management port serve.
import { type App, type AppOptions } from '../http/create-server.ts';
import { type ArchiveProgress, type Node } from '../node/node.ts';
import { eraseRoute } from './erasure/routes.ts';
import { keyRoutes } from './credentials/routes.ts';
import { retentionRoutes } from './retention/routes.ts';
import { rulesRoute } from './label-rules/routes.ts';

export function adminRoutes(
  app: App,
  node: Node,
  options: ArchiveProgress & Pick<AppOptions, 'access'>,
): void {
  keyRoutes(app, node, options.access);
  eraseRoute(app, node, options);
  rulesRoute(app, node);
  retentionRoutes(app, node);
}
