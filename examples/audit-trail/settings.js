// What a customer sets for their own trail: a stream to their SIEM or bucket, and a plan. It also
// lists who has read the trail. Restrict the routes below /api to the customer's administrators.
import { createHash, randomUUID, timingSafeEqual } from 'node:crypto';
import { connect, customerOf, customers, find, httpError, QED_ENDPOINT } from './customers.js';
import { detailsOf, nameOf } from './names.js';
import { record } from './record.js';

// In production, the log's public address also serves the status of a feed.
const { QED_FEED_SECRET, FEED_URL = QED_ENDPOINT } = process.env;
/** The AWS identity of `qed feed`, which a customer's role has to trust. */
const { FEED_ROLE_ARN = 'arn:aws:iam::111122223333:role/qed-feed' } = process.env;

const DAY_MS = 86_400_000;
/** The application cannot go below the log's default lifetime, so make that the shortest plan. */
const PLAN_DAYS = new Map([
  ['Starter', 90],
  ['Business', 365],
  ['Enterprise', 2_557],
]);

export function streamRoutes(app) {
  // `qed feed` reads this list every few seconds. It holds the customers' credentials.
  app.get('/internal/feeds', (request) => {
    if (!hasFeedSecret(request)) throw httpError(401, 'The feed secret is wrong.');
    const streaming = [...customers.values()].filter(({ stream }) => stream);
    return { feeds: streaming.map(({ tenant, stream }) => ({ ...stream, tenant })) };
  });

  // `qed feed` asks for the names in each batch. They are looked up only within its tenant.
  app.post('/internal/names', (request) => {
    if (!hasFeedSecret(request)) throw httpError(401, 'The feed secret is wrong.');
    const { tenant, ids } = request.body;
    const customer = [...customers.values()].find((one) => one.tenant === tenant);
    if (!customer?.streamsNames) return {};
    return Object.fromEntries(ids.map((id) => [id, detailsOf(tenant, id)]));
  });

  app.get('/api/:customer/stream', async (request) => {
    const { stream, streamsNames = true, externalId } = customerOf(request);
    // No secret goes back to the browser.
    const { url, format, region, roleArn, endpoint, accessKeyId } = stream ?? {};
    const status = stream ? await statusOf(stream) : { state: 'off', message: 'No stream is set up.' };
    const saved = { url, format, region, roleArn, endpoint, accessKeyId };
    return { saved, names: streamsNames, principal: FEED_ROLE_ARN, externalId, ...status };
  });

  const text = { type: 'string', maxLength: 2_000 };
  const body = {
    type: 'object',
    required: ['kind', 'url'],
    properties: {
      kind: { enum: ['http', 'role', 'keys'] },
      url: { ...text, pattern: '^(https?|s3)://' },
      format: { enum: ['ndjson', 'otlp'] },
      names: { type: 'boolean' },
    },
    additionalProperties: text,
  };
  app.put('/api/:customer/stream', { schema: { body } }, async (request) => {
    if (!QED_FEED_SECRET) throw httpError(501, 'Streams need QED_FEED_SECRET. See the README.');
    const customer = customerOf(request);
    // The event omits the URL, which can contain a secret.
    const { version } = await record(request, customer.admin, { action: 'stream.saved' });
    // A new stream begins with that event. An edited one keeps its name and start, to continue.
    const { name = randomUUID(), start = version } = customer.stream ?? {};
    customer.stream = { name, start, ...destinationOf(request.body, customer) };
    customer.streamsNames = request.body.names ?? false;
    return { message: 'The stream is saved.' };
  });

  app.delete('/api/:customer/stream', async (request) => {
    const customer = customerOf(request);
    if (!customer.stream) throw httpError(404, 'No stream is set up.');
    await record(request, customer.admin, { action: 'stream.removed' });
    customer.stream = undefined;
    return { message: 'The stream is removed.' };
  });
}

/** Picks each member, so that a customer can set neither the tenant nor the external ID. */
function destinationOf(form, { externalId }) {
  const { kind, url, format, authorization, region, roleArn, endpoint, accessKeyId, secretAccessKey } = form;
  if (kind === 'role') return { url, region, roleArn, externalId };
  if (kind === 'keys') return { url, region, endpoint: endpoint || undefined, accessKeyId, secretAccessKey };
  return { url, format, headers: authorization ? { authorization } : {} };
}

function hasFeedSecret({ headers: { authorization = '' } }) {
  const digest = (text) => createHash('sha256').update(text).digest();
  return (
    Boolean(QED_FEED_SECRET) && timingSafeEqual(digest(authorization), digest(`Bearer ${QED_FEED_SECRET}`))
  );
}

async function statusOf({ name }) {
  const response = await fetch(`${FEED_URL}/feeds/${name}`, {
    headers: { authorization: `Bearer ${QED_FEED_SECRET}` },
    signal: AbortSignal.timeout(2_000),
  }).catch(() => undefined);
  // The feed process has not read the new list yet.
  if (response?.status === 404) return { state: 'starting', message: 'The stream is starting.' };
  if (!response?.ok) return { state: 'unknown', message: 'The status of the stream is unavailable.' };
  const { state, message, lastDeliveryAt } = await response.json();
  return { state, message, lastDeliveryAt };
}

export function planRoutes(app) {
  // A customer's client may have a bound API key, which cannot change a plan.
  const application = connect();

  app.get('/api/:customer/plan', async (request) => {
    const plans = [...PLAN_DAYS].map(([name, days]) => ({ name, days }));
    const { policy } = await customerOf(request).log.getRetention();
    return { plans, days: (policy?.lifetimeMs ?? 0) / DAY_MS };
  });

  app.put('/api/:customer/plan', async (request) => {
    const { tenant, admin } = customerOf(request);
    const plan = request.body?.plan;
    // This throws unless the verified log has the new policy. A shorter plan applies to new events.
    await application.setRetention({ tenant, lifetimeMs: find(PLAN_DAYS, plan) * DAY_MS });
    await record(request, admin, { action: 'plan.changed', metadata: { plan } });
    return { message: `Your plan is now ${plan}.` };
  });
}

export function readerRoutes(app) {
  app.get('/api/:customer/readers', async (request) => {
    const { log, tenant } = customerOf(request);
    const events = [];
    for await (const { text, eventTime } of log.search('action IN (trail.viewed, trail.exported)', {
      limit: 20,
    })) {
      // An erased or expired event has no text.
      if (text === undefined) continue;
      const { actor, action, metadata } = JSON.parse(text);
      events.push({ time: eventTime, who: nameOf(tenant, actor.id) ?? actor.id, action, file: metadata });
    }
    return { events };
  });
}
