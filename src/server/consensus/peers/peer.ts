// Another node of the cluster, as seen by code that fetches bytes from it.

export interface Peer {
  readonly nodeId: string;
  /**
   * Requests a path from the peer. Rejects with the error that the peer sent, or with
   * `unreachable`.
   */
  readonly fetch: (path: string, options?: FetchOptions) => Promise<Uint8Array>;
}

export interface FetchOptions {
  readonly bytesMax?: number;
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** Use a pooled keep-alive connection. */
  readonly isFrequent?: boolean;
}
