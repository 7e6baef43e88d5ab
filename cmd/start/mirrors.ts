// Reads the checkpoints and alerts of the stores and mirrors that a node is told about.
import { QedError } from '../../src/core/base/errors.ts';
import { decodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { checkProxyFor } from '../../src/server/http-toolkit/proxy-settings.ts';
import type { ServerOptions } from '../../src/server/api/server.ts';

export async function openMirrors(urls: readonly string[], ca?: string): Promise<ServerOptions['mirrors']> {
  if (urls.length === 0) return undefined;
  checkProxyFor(urls);
  const { createOutbound } = await import('../../src/server/http-toolkit/outbound.ts');
  const { transport } = createOutbound({ connections: 2, ca });
  async function read(url: string, signal: AbortSignal): Promise<string | undefined> {
    const { status, bytes } = await transport('GET', url, {}, undefined, signal);
    if (status === 404) return undefined;
    if (status === 200) return decodeUtf8(bytes) ?? '';
    throw new QedError('unreachable', `${url} returned status ${status}`);
  }
  return urls.map((url) => ({
    name: url,
    checkpoint: (signal) => read(`${url}/checkpoint`, signal),
    async alerts(signal): Promise<unknown> {
      const text = await read(`${url}/alert`, signal);
      return text === undefined ? undefined : JSON.parse(text);
    },
  }));
}
