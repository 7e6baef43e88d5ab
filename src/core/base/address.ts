// Network addresses of the form host:port.
import type { Server } from 'node:net';

export interface Address {
  /** A host name or IP address. Undefined means all interfaces. */
  readonly host: string | undefined;
  readonly port: number;
}

/** Parses `host:port`, `[v6]:port` or `:port`. */
export function tryParseAddress(text: string): Address | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:[\]\s/]*)):(\d{1,5})$/.exec(text);
  const port = Number(match?.[3]);
  if (match === null || port > 65_535) return undefined;
  return { host: match[1] ?? (match[2] === '' ? undefined : match[2]), port };
}

export function isLoopbackUrl(url: string): boolean {
  const { hostname } = new URL(url);
  return hostname === 'localhost' || hostname === '[::1]' || /^127(?:\.[0-9]+){3}$/.test(hostname);
}

export function trimTrailingSlashes(url: string): string {
  // The lookbehind keeps the match linear: without it, each slash of a run would start a new
  // attempt.
  return url.replace(/(?<!\/)\/+$/, '');
}

/** The server's TCP port, or undefined if it does not listen on one. */
export function boundPort(server: Server): number | undefined {
  const address = server.address();
  return typeof address === 'object' ? address?.port : undefined;
}

/**
 * The ranges for random ports, as [first, end). They are disjoint, because a local cluster does not
 * hold the ports of its stopped nodes. Both are below the ephemeral range, so that no outgoing
 * connection takes a port before it is used. Browsers and fetch block port 10080.
 */
export const PORT_RANGES = { listeners: [10_081, 20_000], localClusters: [20_000, 28_000] } as const;

/**
 * True for a plain HTTP or HTTPS origin. Refuses wildcards, and characters that would change a
 * content security policy.
 */
export function isEmbedOrigin(text: string): boolean {
  return /^https?:\/\/[\w.-]+(?::\d+)?$/.test(text) && URL.canParse(text) && new URL(text).origin === text;
}
