// The liveness probe of every server. It depends on nothing but the event loop, because a failed
// probe restarts the process, and a restart repairs neither a peer nor a disk.
import { z } from 'zod';
import { type App } from './create-server.ts';

const response = { 200: z.strictObject({ status: z.literal('alive') }) };

export function livenessRoute(app: App): void {
  app.get(
    '/livez',
    {
      config: { scope: 'anyone' },
      schema: { tags: ['node'], summary: 'Whether the process responds', response },
    },
    () => ({ status: 'alive' }),
  );
}
