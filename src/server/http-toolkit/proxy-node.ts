// The transport of commands, agents and the gateway. It needs undici, so the SDK does not have it.
import { createOutbound, readBody, type OutboundOptions } from './outbound.ts';
import { createProxySelector } from './proxy-settings.ts';
import {
  nodeTransport,
  type NodeTransport,
  type NodeTransportOptions,
} from '../../client/transport/transport-node.ts';
import { responseBytesMax } from '../../client/transport/transport.ts';

/**
 * Like `nodeTransport`, but uses the proxy of the environment. Direct requests stay with
 * `node:http`, because loading undici would slow down every short command.
 */
export function proxyAwareTransport(
  options: NodeTransportOptions & Pick<OutboundOptions, 'env'> = {},
): NodeTransport {
  const selectProxy = createProxySelector(options.env);
  const direct = nodeTransport(options);
  const proxied = createOutbound({
    ...options,
    read: (body, url) => readBody(body, url, responseBytesMax(url)),
  });
  return {
    transport: async (method, url, ...rest) =>
      (selectProxy(new URL(url)) ? proxied : direct).transport(method, url, ...rest),
    close: () => direct.close().then(proxied.close),
  };
}
