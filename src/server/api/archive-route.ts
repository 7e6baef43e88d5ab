// Reports how much of the log is archived, for writers that keep their copy of an event until then.
import { z } from 'zod';
import { type App } from '../http-toolkit/create-server.ts';
import { type ArchiveProgress } from '../runtime/node.ts';

const archiveStatus = z
  .strictObject({
    archivedSize: z
      .int()
      .min(0)
      .nullable()
      .describe('all versions below this are archived; null without an archive'),
  })
  .meta({ id: 'ArchiveStatus' });

export function archiveRoute(app: App, { archivedSize }: ArchiveProgress): void {
  app.get(
    '/archive',
    {
      config: { scope: 'offsets' },
      schema: {
        tags: ['node'],
        operationId: 'getArchiveStatus',
        summary: 'Get the number of archived entries',
        description:
          'A relay keeps its copy of an event until this size exceeds the version of that event. The public address serves this route too.',
        response: { 200: archiveStatus },
      },
    },
    () => ({ archivedSize: archivedSize?.() ?? null }),
  );
}
