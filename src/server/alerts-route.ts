// Serves agent alerts to the console, fetched from the snapshot stores given with --mirror-url.
import { z } from 'zod';
import { reasonOf } from '../base/errors.ts';
import { sendJson, type App } from '../http/create-server.ts';
import { type Mirror } from '../node/publish/publishing.ts';
import { errorResponses } from '../http/schemas.ts';

const TIMEOUT_MS = 3_000;
/** Per store. Tampering comes first, so that routine alerts cannot displace it. */
const ALERTS_MAX = 50;

/** Omits the evidence, which can be large and is available from the store. */
const alert = z.object({
  kind: z.string().max(40),
  subject: z.string(),
  message: z.string(),
  time: z.number(),
  agent: z.object({ name: z.string() }),
});

const storedAlert = z.object({ alert });

const alertsResponse = z
  .strictObject({
    stores: z.array(
      z.strictObject({
        name: z.string(),
        alerts: z.array(alert).describe('tampering first, then newest first; signatures are not verified'),
        error: z.string().optional().describe('why the request to the store failed'),
      }),
    ),
  })
  .meta({ id: 'Alerts' });

export function alertsRoute(app: App, mirrors: readonly Mirror[]): void {
  app.get(
    '/alerts',
    {
      config: { scope: 'admin', consistency: 'stale' },
      schema: {
        tags: ['node'],
        summary: 'List agent alerts from the configured stores',
        response: { 200: alertsResponse, ...errorResponses },
      },
    },
    async (_request, reply) => {
      const stores = await Promise.all(mirrors.map(fetchAlerts));
      return sendJson(reply, JSON.stringify({ stores }));
    },
  );
}

async function fetchAlerts({
  name,
  alerts,
}: Mirror): Promise<z.output<typeof alertsResponse>['stores'][number]> {
  try {
    const found = (await alerts?.(AbortSignal.timeout(TIMEOUT_MS))) ?? [];
    const newestFirst = z.array(z.unknown()).parse(found).flatMap(readAlert).toReversed();
    const rank = ({ kind }: z.output<typeof alert>): number => (kind === 'tampering' ? 0 : 1);
    return { name, alerts: newestFirst.toSorted((a, b) => rank(a) - rank(b)).slice(0, ALERTS_MAX) };
  } catch (error) {
    return { name, alerts: [], error: reasonOf(error) };
  }
}

/** Stores accept any JSON as an alert, so malformed ones are skipped. */
function readAlert(json: unknown): z.output<typeof alert>[] {
  const read = storedAlert.safeParse(json);
  return read.success ? [read.data.alert] : [];
}
