// Serves headers and payloads in chunks, for audits and restores.
import { PRIVATE } from '../archive/chunks.ts';
import { QedError } from '../../core/base/errors.ts';
import { OCTETS, type App } from '../http-toolkit/create-server.ts';
import { octets } from '../http-toolkit/schemas.ts';
import { readPrivateFile } from '../runtime/archive/private-files.ts';
import { type Node } from '../runtime/node.ts';
import { type ScheduleRead } from './scheduled-reads.ts';

export function privateRoutes(app: App, { reader }: Node, schedule: ScheduleRead): void {
  app.get(
    `/${PRIVATE}/*`,
    {
      // Chunks mix tenants and include the tenant secret: never allow a key bound to a tenant.
      config: { scope: 'read-private' },
      schema: {
        tags: ['tlog-tiles'],
        operationId: 'getPrivateChunk',
        summary: 'Get private/headers/<index>/<slot> or private/payloads/<index>/<slot>',
        response: { 200: { content: { [OCTETS]: { schema: octets } } } },
      },
    },
    async (request, reply) => {
      const path = request.url.split('?', 1)[0]!.slice(1);
      const bytes = await schedule(reply, () => readPrivateFile(reader, path));
      if (!bytes) throw new QedError('not-found', 'invalid chunk path');
      // Without the slot, which every access event advances.
      await app.countRead?.(request, 'exports', path.slice(0, path.lastIndexOf('/')), 'all-tenants');
      return reply.header('content-type', OCTETS).send(bytes);
    },
  );
}
