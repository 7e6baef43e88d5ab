// The verifier's only access to a log. Whatever implements it is trusted no more than the node: its
// retries, failover and proxies can delay or withhold a response, but not get one accepted.
import { encodeUtf8 } from '../../crypto/encoding.ts';

export interface LogRequest {
  readonly method: 'GET' | 'POST';
  /** The path of the URL, beginning with a slash. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /** Overrides the caller's `stale` option. If false, the leader is preferred. */
  readonly stale?: boolean;
  /** Additional timeout for long polling, or for a search. */
  readonly waitMs?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface LogResponse {
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly bytes: Uint8Array;
}

export interface LogCaller {
  /** Sends a request, and returns its successful response. `until` is the absolute deadline. */
  readonly call: (request: LogRequest, until: number) => Promise<LogResponse>;
  /** Like `call`, but parses the response as JSON. */
  readonly callJson: (request: LogRequest, until: number) => Promise<unknown>;
  /** Makes the next call begin with another node. */
  readonly rotate: () => void;
}

export const get = (path: string): LogRequest => ({ method: 'GET', path });

export function postJson(path: string, json: unknown): LogRequest {
  const headers = { 'content-type': 'application/json' };
  return { method: 'POST', path, headers, body: encodeUtf8(JSON.stringify(json)) };
}
