// Tracks whether a peer can be reached, and logs each change once, however often a stream retries.
import { type Logger } from '../../../core/base/logger.ts';
import { INCOMPATIBLE_HINT } from '../../../core/base/versions.ts';
import { type MemberRecord } from './members.ts';
import { type StreamFailure } from './peer-stream.ts';

export class Reachability {
  readonly #peer: string;
  readonly #logger: Logger;
  #failure: StreamFailure | undefined;

  constructor({ nodeId, raftAddr }: MemberRecord, logger: Logger) {
    this.#peer = `peer ${nodeId} at ${raftAddr}`;
    this.#logger = logger;
  }

  get isIncompatible(): boolean {
    return this.#failure?.isIncompatible ?? false;
  }

  connected(): void {
    if (this.#failure) this.#logger.info(`${this.#peer} is connected`);
    this.#failure = undefined;
  }

  failed(failure: StreamFailure): void {
    const { reason, isIncompatible } = failure;
    if (this.#failure?.isIncompatible === isIncompatible) return;
    this.#failure = failure;
    if (isIncompatible) this.#logger.error(`${this.#peer} is incompatible: ${reason}. ${INCOMPATIBLE_HINT}`);
    else this.#logger.warn(`${this.#peer} is unreachable: ${reason}`);
  }
}
