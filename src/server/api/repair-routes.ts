// The management routes of qed archive repair. A repair can take hours, so the caller polls.
import { z } from 'zod';
import { QedError } from '../../core/base/errors.ts';
import { type App } from '../http-toolkit/create-server.ts';
import { optionalBody } from '../http-toolkit/request-body.ts';
import { type RepairService } from '../runtime/maintenance/repair/service.ts';
import { repairStatus } from './node-status.ts';

const config = { scope: 'admin' } as const;
const repairBody = z.strictObject({
  from: z.string().min(1).max(4096).optional(),
  acceptDataLoss: z.boolean().optional(),
});

export function repairRoutes(app: App, repair: Pick<RepairService, 'request' | 'poll'>): void {
  app.post('/repair', { config }, (request) => {
    const job = repair.request(optionalBody(repairBody, request.body));
    return repairStatus.parse(job);
  });

  app.get('/repair', { config }, async () => {
    const job = await repair.poll();
    if (job) return repairStatus.parse(job);
    throw new QedError('not-found', 'no repair was requested since this node started', {
      hint: 'Run qed archive repair.',
    });
  });
}
