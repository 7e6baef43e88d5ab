// Gossip addresses are `host:port` or libp2p multiaddrs. Only a multiaddr can pin the peer id.
import { type QedError, usage } from '../../core/base/errors.ts';
import { tryParseAddress, type Address } from '../../core/base/address.ts';

const IPV4 = /^\d{1,3}(?:\.\d{1,3}){3}$/;

/** The multiaddr to dial. The host defaults to loopback. */
export function dialAddress(text: string, flag: string): string {
  if (text.startsWith('/')) {
    if (/^\/(?:ip4|ip6|dns|dns4|dns6)\/[^/\s]+\/tcp\/\d{1,5}(?:\/p2p\/[A-Za-z0-9]{1,100})?$/.test(text))
      return text;
    throw malformed(text, flag);
  }
  const { host, port } = splitAddress(text, flag);
  return `${hostPart(host ?? '127.0.0.1')}/tcp/${port}`;
}

/** The multiaddrs to listen on. Without a host, all interfaces. */
export function listenAddresses(host: string | undefined, port: number): readonly string[] {
  const hosts = host === undefined ? ['0.0.0.0', '::'] : host === 'localhost' ? ['127.0.0.1'] : [host];
  return hosts.map((one) => `${hostPart(one)}/tcp/${port}`);
}

/** `host:port`, `[v6]:port` or `:port`. */
export function splitAddress(text: string, flag: string): Address {
  const address = tryParseAddress(text);
  if (!address) throw malformed(text, flag);
  return address;
}

function hostPart(host: string): string {
  if (host.includes(':')) return `/ip6/${host}`;
  return IPV4.test(host) ? `/ip4/${host}` : `/dns/${host}`;
}

function malformed(text: string, flag: string): QedError {
  return usage(`${flag}: ${JSON.stringify(text.slice(0, 120))} is not the address of a gossip member`, {
    hint: 'Write host:port, such as 127.0.0.1:8400, or a multiaddr, such as /ip4/127.0.0.1/tcp/8400.',
  });
}
