// A client that appends numbered events, each on a new connection, and retries until each is
// acknowledged. It follows only the orchestrator's routing, unlike the SDK, which finds the nodes.
import { request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';

const PAUSE_MS = 250;

export class Load {
  /** The events `load-0` up to, but excluding, this number are acknowledged. */
  acknowledged = 0;
  /** Attempts that found no endpoint, or a closed port. */
  refused = 0;

  async run(urls: () => readonly string[], apiKey: string): Promise<never> {
    for (let attempt = 0; ; attempt++) {
      const all = urls();
      const url = all[attempt % all.length];
      const outcome = url === undefined ? 'refused' : await append(url, apiKey, `load-${this.acknowledged}`);
      if (outcome !== 'failed') this[outcome]++;
      await sleep(PAUSE_MS);
    }
  }
}

function append(url: string, apiKey: string, event: string): Promise<'acknowledged' | 'refused' | 'failed'> {
  const headers = {
    'api-key': apiKey,
    'content-type': 'application/json',
    'idempotency-key': event.padEnd(32, '-'),
  };
  const options = { method: 'POST', headers, agent: false, rejectUnauthorized: false };
  const request = url.startsWith('https:') ? httpsRequest : httpRequest;
  return new Promise((resolve) => {
    request(`${url}/events`, { ...options, signal: AbortSignal.timeout(10_000) }, (response) =>
      resolve(response.resume().statusCode! < 300 ? 'acknowledged' : 'failed'),
    )
      .on('error', ({ code }: NodeJS.ErrnoException) =>
        resolve(code === 'ECONNREFUSED' ? 'refused' : 'failed'),
      )
      .end(JSON.stringify({ event }));
  });
}
