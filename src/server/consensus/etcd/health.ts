// Detects an etcd that responds to polls, but accepts no writes or delivers no records.
import { QedError } from '../../../core/base/errors.ts';
import { type EtcdClient } from './client.ts';
import { put, type EpochKeys } from './key-layout.ts';

/** Number of polls without read progress that triggers a failover. */
const STALLED_POLLS = 6;

export class EtcdHealth {
  /** Why etcd accepts no writes, according to the last probe. */
  alarm: QedError | undefined;
  readonly #client: EtcdClient;
  readonly #keys: EpochKeys;
  #isProbing = false;
  #stalledAt = 0;
  #stalledPolls = 0;

  constructor(client: EtcdClient, keys: EpochKeys) {
    this.#client = client;
    this.#keys = keys;
  }

  /**
   * Detects an exceeded quota or a missing write permission. etcd checks a put even in the branch
   * that is not taken, which creates no revision and, unlike the maintenance API, needs no root.
   */
  async probeWrites(): Promise<void> {
    if (this.#isProbing) return;
    this.#isProbing = true;
    try {
      await this.#client.txn({ failure: [put(this.#keys.heir, '')] });
      this.alarm = undefined;
    } catch (error) {
      if (error instanceof QedError && ['store-full', 'etcd-refused'].includes(error.code))
        this.alarm = error;
    }
    this.#isProbing = false;
  }

  /** Fails over if the current endpoint has stopped delivering records. */
  watchProgress(last: number, { position, isBlocked }: { position: number; isBlocked: boolean }): void {
    this.#stalledPolls =
      position >= last || position !== this.#stalledAt || isBlocked ? 0 : this.#stalledPolls + 1;
    this.#stalledAt = position;
    if (this.#stalledPolls < STALLED_POLLS) return;
    this.#stalledPolls = 0;
    this.#client.failOver(this.#client.generation);
  }
}
