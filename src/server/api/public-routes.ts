// The routes that exist on the public listener (--public-addr). A new route is private until it is
// listed here and in deploy/Caddyfile. public-routes.test.ts keeps the two lists equal.
//
// /health is absent, because the node does not know the secret that the proxy requires for it.
// /readyz is only for the proxy itself, which does not pass it on.

/** The method and pattern of each route. GET includes HEAD. */
export const PUBLIC_ROUTES: ReadonlySet<string> = new Set([
  // For the proxy: whether to choose this node, without the reason.
  'GET /readyz',
  // For anyone: the pages, and the log's public key.
  'GET /',
  'GET /console.js',
  'GET /console.css',
  'GET /console.svg',
  'GET /ml-dsa.js',
  'GET /viewer.js',
  'GET /verifier.html',
  'GET /keep-evidence.html',
  'GET /texts-de.json',
  'GET /texts-fr.json',
  'GET /texts-es.json',
  'GET /texts-ja.json',
  'GET /info',
  // For anyone: the comparison of a kept file with the log, which also reads /snapshots/0.
  'GET /snapshots/latest',
  'POST /proofs/incremental',
  // With a viewer token, a bound key or the application's key: events and their proofs.
  'GET /search',
  'POST /search',
  'GET /search/stats',
  'POST /search/stats',
  'GET /snapshots',
  'GET /snapshots/:version',
  'POST /proofs/label',
  'POST /proofs/membership',
  'POST /proofs/membership/bulk',
  'POST /suggestions/labels',
  // No public credential may use these two. Clients expect that refusal, and continue.
  'GET /events',
  'GET /events/:version',
  // With a bound key or the application's key: new events and viewer links.
  'POST /audit-events',
  'POST /events',
  'POST /events/bulk',
  'POST /events/bulk/digests',
  'POST /events/multi',
  'POST /tokens',
  // For a relay, which deletes its copy of an event once the event is archived.
  'GET /archive',
  // With the application's key: a tenant's lifetime.
  'POST /retention',
]);
