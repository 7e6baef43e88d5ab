// A client transport that calls an in-process API without a network.
import { type Transport } from '../../src/client/transport/transport.ts';
import { type App } from '../../src/server/http-toolkit/create-server.ts';

export function injectTransport(app: Pick<App, 'inject'>): Transport {
  return async (method, url, headers, body) => {
    const { pathname, search } = new URL(url);
    const response = await app.inject({
      method: method as 'GET' | 'POST',
      url: pathname + search,
      headers,
      ...(body === undefined ? {} : { payload: Buffer.from(body) }),
    });
    const named = Object.entries(response.headers).map(([name, value]) => [name, String(value)]);
    return {
      status: response.statusCode,
      headers: Object.fromEntries(named) as Record<string, string>,
      bytes: new Uint8Array(response.rawPayload),
    };
  };
}
