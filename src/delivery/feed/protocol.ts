// What a format must provide so that a feed can post it.
import { type Match } from '../../core/search/verify/match.ts';
import { type Names } from './names/parties.ts';

export interface Protocol {
  readonly contentType: string;
  readonly encode: (match: Match, checkpoint?: string, names?: Names) => Uint8Array;
  /** The request body for encoded matches. */
  readonly join: (parts: readonly Uint8Array[]) => Uint8Array;
  readonly isRetryable: (status: number) => boolean;
  /** Reads the body of a 2xx response. Undefined if it is not a response of this protocol. */
  readonly readAcknowledgement: (body: Uint8Array) => Acknowledgement | undefined;
  /** The message of an error response, unless its body is text. */
  readonly readError?: (body: Uint8Array) => string | undefined;
}

export interface Acknowledgement {
  /** How many events the receiver did not accept. */
  readonly rejected: number;
  /** Without rejected events, a warning or empty. */
  readonly reason: string;
}
