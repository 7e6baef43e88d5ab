// The routes through which every server is monitored.
import { type FastifyRequest } from 'fastify';
import { type Registry } from 'prom-client';
import { z } from 'zod';
import { APPLY_SETTINGS } from './apply-settings.ts';
import { type App } from './create-server.ts';

/** The `config` of a health probe, whose handler must cost a small constant. */
export const PROBE = { scope: 'anyone', skipsTurn: 'probe' } as const;

const response = { 200: z.strictObject({ status: z.literal('alive') }) };

export function metricsRoute(app: App, registry: Registry): void {
  app.get(
    '/metrics',
    { config: { scope: 'anyone', ignoresUnknownParameters: true } },
    async (_request, reply) => {
      const text = await registry.metrics();
      return reply.header('content-type', registry.contentType).send(text);
    },
  );
}

/**
 * Depends on nothing but the event loop, because a failed probe restarts the process, and a restart
 * repairs neither a peer nor a disk.
 */
export function livenessRoute(app: App): void {
  app.get(
    '/livez',
    {
      config: PROBE,
      schema: {
        tags: ['node'],
        operationId: 'getLiveness',
        summary: 'Whether the process responds',
        response,
      },
    },
    () => ({ status: 'alive' }),
  );
}

/** An outage that may pass by itself, such as a restart, pages nobody for this long. */
export const HEALTH_GRACE_MS = 60_000;

const problem = z.strictObject({ code: z.string(), message: z.string(), remedy: z.string() });

export const healthReport = z.strictObject({
  status: z.enum(['ok', 'failing']),
  problems: z.array(problem).readonly(),
});

/** A problem never quotes an error's message, which can name a tenant or a credential. */
export type HealthProblem = z.output<typeof problem>;

export const STARTING: HealthProblem = {
  code: 'starting',
  message: 'the service is starting',
  remedy: 'Wait. If this lasts, read the output of the service.',
};

export function reportHealth(
  problems: readonly HealthProblem[],
): readonly [status: 200 | 503, body: z.output<typeof healthReport>] {
  return problems.length === 0 ? [200, { status: 'ok', problems }] : [503, { status: 'failing', problems }];
}

/** The problem of a service that follows the log, and has stopped because of what it was sent. */
export function unverifiedLog(code: string): HealthProblem {
  return {
    code: 'verification-failed',
    message: `delivery has stopped, because the log failed verification (${code})`,
    remedy:
      'After a recovery, install the new trust file and restart this service. Otherwise keep its output, and run qed audit.',
  };
}

export function unusableLog(code: string): HealthProblem {
  return {
    code: 'log-unavailable',
    message: `delivery is paused, because the log cannot be used (${code})`,
    remedy: `Check the health of the node. If it is healthy, correct the address, API key or trust file that the output of this service names. ${APPLY_SETTINGS}`,
  };
}

/**
 * The route for an uptime monitor. Unlike a probe, it fails whenever a person must act, so nothing
 * may restart a process or route traffic because of it.
 */
export function healthRoute(
  app: App,
  problems: (request: FastifyRequest) => readonly HealthProblem[] | Promise<readonly HealthProblem[]>,
): void {
  app.get(
    '/health',
    {
      // Uptime monitors add a parameter to bypass caches.
      config: { ...PROBE, ignoresUnknownParameters: true },
      schema: {
        tags: ['node'],
        operationId: 'listProblems',
        summary: 'Whether a person must act, and how',
        response: { 200: healthReport, 503: healthReport },
      },
    },
    async (request, reply) => {
      const [status, body] = reportHealth(await problems(request));
      return reply.code(status).header('cache-control', 'no-store').send(body);
    },
  );
}
