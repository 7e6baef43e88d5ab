// The features of every server. To add one, create its folder and list it here. Replicated
// tables are listed in tables.ts, which must load in a browser.
import { keyRoutes } from './credentials/routes.ts';
import { directoryRoutes } from './directory/routes.ts';
import { eraseRoute } from './erasure/routes.ts';
import { type Feature } from './feature.ts';
import { gatewayRoutes } from './gateway-ranges/routes.ts';
import { rulesRoute } from './label-rules/routes.ts';
import { purgeService } from './retention/purge.ts';
import { retentionRoutes } from './retention/routes.ts';
import { tokenRoute } from './viewer-tokens/routes.ts';
import { tokenResolver } from './viewer-tokens/token.ts';

export const FEATURES: readonly Feature[] = [
  { adminRoutes: keyRoutes },
  { adminRoutes: eraseRoute },
  { adminRoutes: rulesRoute },
  { service: purgeService, adminRoutes: retentionRoutes },
  { routes: gatewayRoutes },
  { routes: tokenRoute, tokenResolver },
  { routes: directoryRoutes },
];
