// The gateway's HTTP API. It accepts the same append requests as a node, and returns 202 with an
// offset once the events are durable in the spool.
import { type FastifyReply, type FastifyRequest } from 'fastify';
import { Registry } from 'prom-client';
import { QedError } from '../../core/base/errors.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { createApp, type App, type AppOptions } from '../../server/http-toolkit/create-server.ts';
import { livenessRoute, metricsRoute, PROBE } from '../../server/http-toolkit/monitoring-routes.ts';
import {
  appendErrors,
  registerCertificateMetric,
  requestSeconds,
  type CurrentCertificate,
} from '../../server/http-toolkit/metrics.ts';
import { ingestRoute } from '../../server/ingest/http/ingest-route.ts';
import { bulkBodyOf, digestsOf, eventOf, requestKey } from '../../server/ingest/http/append-request.ts';
import { type AddPart } from '../../server/ingest/http/shipper-requests.ts';
import { otlpRoute } from '../../server/ingest/http/otlp-route.ts';
import { readAll, readBulkBody, type Events } from '../../server/ingest/http/append-bodies.ts';
import { ORIGIN_HEADER } from '../../core/protocol/origin-header.ts';
import { DELIVERY_GRACE_MS, type Gateway, type GatewayStatus } from './gateway.ts';
import { toSpoolRequest } from './validate-events.ts';
import { gauge as registerGauge } from '../../core/base/metrics.ts';
import { refuseUnknownParameters } from '../../server/http-toolkit/validation.ts';

const config = { scope: 'append', skipsTurn: 'append' } as const;
const open = { config: { scope: 'anyone' } } as const;

interface GatewayApiOptions extends Omit<AppOptions, 'metrics'> {
  readonly certificate?: CurrentCertificate;
}

export async function buildGatewayApi(gateway: Gateway, options: GatewayApiOptions): Promise<App> {
  const registry = new Registry();
  registerMetrics(registry, gateway);
  if (options.certificate) registerCertificateMetric(registry, options.certificate);
  const metrics = { requestSeconds: requestSeconds([registry]), appendErrors: appendErrors(registry) };
  const app = await createApp({ ...options, metrics });
  refuseUnknownParameters(app);

  // A verifying writer would take a 202 for a failure, and log its events again through a node.
  app.addHook('preHandler', (request, _reply, done) => {
    done(request.headers[ORIGIN_HEADER] === undefined ? undefined : notANode());
  });
  // A client without the log's public key asks for this first.
  app.get('/info', open, () => Promise.reject(notANode()));

  const acceptPart: AddPart = (key, events) => gateway.take(toSpoolRequest(key, events));

  async function acceptMany(
    request: FastifyRequest,
    reply: FastifyReply,
    read: () => Events,
  ): Promise<FastifyReply> {
    const parsed = toSpoolRequest(requestKey(request), read());
    const { range = null, offset, count } = await gateway.take(parsed);
    const eventDigests = parsed.events.map(({ eventDigest }) => encodeHex(eventDigest));
    const offsets = [offset, offset + count - 1];
    return reply.code(202).send({ eventDigests, range, offsets });
  }

  function sendHealth(reply: FastifyReply, graceMs: number): FastifyReply {
    const { trouble, failingSince } = gateway.status();
    const warning = trouble === null ? undefined : `cannot deliver events: ${trouble}`;
    const isFailing = failingSince !== null && Date.now() - failingSince >= graceMs;
    const failure = (code: string) => ({ code, message: warning, hint: undefined });
    const error =
      gateway.readinessError() ??
      (gateway.isKeyWrong() ? failure('unauthorized') : gateway.setupError()) ??
      (isFailing ? failure('unreachable') : undefined);
    if (!error) return reply.send({ status: 'ready', warning });
    return reply
      .code(503)
      .send({ status: 'not ready', code: error.code, reason: error.message, hint: error.hint });
  }

  app.post('/events', { config }, async (request, reply) => {
    const event = eventOf(request);
    const parsed = toSpoolRequest(
      requestKey(request),
      readAll(1, () => event),
    );
    const { range = null, offset } = await gateway.take(parsed);
    const eventDigest = encodeHex(parsed.events[0]!.eventDigest);
    return reply.code(202).send({ eventDigest, range, offset });
  });
  app.post('/audit-events', { config }, refuseAuditEvent);
  app.post('/events/bulk', { config }, (request, reply) =>
    acceptMany(request, reply, () => readBulkBody(bulkBodyOf(request))),
  );
  app.post('/events/bulk/digests', { config }, (request, reply) =>
    acceptMany(request, reply, () => digestsOf(request)),
  );
  for (const route of [otlpRoute, ingestRoute])
    await app.register((scope, _options, done) => {
      route(scope, acceptPart);
      done();
    });
  // Shutdown waits for pending requests, and a drain can last as long as an outage.
  const closing = new Promise<QedError>((resolve) => {
    app.addHook('preClose', (done) => {
      resolve(new QedError('store-closed', 'the gateway was stopped before its spool was drained'));
      done();
    });
  });
  app.post('/drain', { config: { scope: 'admin' } }, async () => {
    const error = await Promise.race([gateway.drain(), closing]);
    if (error) throw error;
    return gateway.status();
  });
  app.get('/status', open, () => gateway.status());
  livenessRoute(app);
  // Applications must still be routed here during an outage of a log that has granted a range.
  app.get('/readyz', { config: PROBE }, (_request, reply) => sendHealth(reply, Infinity));
  app.get('/healthcheck', { config: PROBE }, (_request, reply) => sendHealth(reply, DELIVERY_GRACE_MS));
  metricsRoute(app, registry);
  return app;
}

function notANode(): QedError {
  return new QedError('bad-request', 'this endpoint is a gateway, which returns no receipts to verify', {
    hint: 'Nothing was logged. Use a node as the endpoint, or queue events with the gateway client of an SDK or with plain HTTP.',
  });
}

/**
 * Refuses an audit event. Each attempt would get a new salt, and a gateway keeps no delivered
 * payload to compare.
 */
function refuseAuditEvent(): never {
  throw new QedError('bad-request', 'cannot record the event: a gateway cannot recognize its retries', {
    hint: 'Send POST /audit-events to a node, or queue the event here with the gateway client of an SDK.',
  });
}

function registerMetrics(registry: Registry, { status, readinessError }: Gateway): void {
  const gauge = (name: string, help: string, read: (status: GatewayStatus) => number): void =>
    registerGauge(registry, name, help, () => read(status()));
  gauge('qed_gateway_taken', 'Events accepted by the gateway: the next offset.', (now) => now.next);
  gauge('qed_gateway_waiting', 'Events that are not proven to be in the log yet.', (now) => now.waiting);
  gauge('qed_gateway_retained', 'Delivered events that are not archived yet.', (now) => now.retained);
  gauge('qed_gateway_receipt_alerts', 'Receipts with a wrong time.', (now) => now.alerts);
  gauge('qed_gateway_ready', '1 if the gateway accepts events, else 0.', () => (readinessError() ? 0 : 1));
  gauge(
    'qed_gateway_last_loss_timestamp_seconds',
    'When released events were last found missing from the log; 0 if never.',
    (now) => (now.lostAt ?? 0) / 1000,
  );
  gauge('qed_gateway_spool_bytes', 'Bytes of waiting and retained events.', (now) => now.bytes);
  gauge('qed_gateway_spool_bytes_max', 'Capacity of the spool in bytes.', (now) => now.bytesMax);
  gauge(
    'qed_gateway_refused',
    '1 while the spool has refused.ndjson, with events that the log rejected permanently, else 0.',
    (now) => (now.hasRefusedFile ? 1 : 0),
  );
  gauge(
    'qed_gateway_trouble_seconds',
    'Duration of the current delivery failure; 0 if there is none.',
    (now) => (now.failingSince === null ? 0 : (Date.now() - now.failingSince) / 1000),
  );
}
