import { type Access, type ApiKey, type Credential } from '../http/auth.ts';
import { type App } from '../http/create-server.ts';
import { type Node, type NodeFeature } from '../node/node.ts';

/** Everything that a folder of src/features adds to a server. */
export interface Feature extends NodeFeature {
  /** Routes on the API port. */
  readonly routes?: (app: App, node: Node, options: RouteOptions) => void;
  /** Routes on both the API and the management port. */
  readonly adminRoutes?: (app: App, node: Node, options: RouteOptions) => void;
  readonly tokenResolver?: (node: Node) => TokenResolver;
}

/**
 * Returns the claims of an authentic, unexpired token; `name` is its parent key. The caller checks
 * the status, scopes and tenant of that key.
 */
export type TokenResolver = (
  token: string,
  keyNamed: (name: string) => ApiKey | undefined,
) => Promise<Pick<Credential, 'name' | 'tenant' | 'label'> | undefined>;

export interface RouteOptions {
  readonly access: () => Access;
  /** The number of entries known to be archived. Undefined without an archive. */
  readonly archivedSize?: (() => number | undefined) | undefined;
  /** The version below which all erasures are known to be applied to the archive. */
  readonly archivePurged?: (() => number | undefined) | undefined;
}
