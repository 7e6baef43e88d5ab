// The routes through which every server is monitored.
import { type Registry } from 'prom-client';
import { z } from 'zod';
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
