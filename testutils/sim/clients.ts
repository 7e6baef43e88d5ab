// Simulated clients, each with one operation in flight. An add with an idempotency key is retried
// on other members. An add without one is sent once, because a retry would duplicate its events.
import { concat } from '../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../src/core/crypto/hash-node.ts';
import { type ErrorCode } from '../../src/core/base/errors.ts';
import { type Added } from '../../src/server/runtime/write/proposer.ts';
import { type Cluster } from './member.ts';
import { requestOf } from '../fixtures/records.ts';
import { type AppendRequest } from '../../src/server/state/request.ts';

const LABEL = 'label';
const TIMEOUT_MIN = 300;
const TIMEOUT_MAX = 1_250;
/** The longest pause before a read, in milliseconds. */
const READ_MS = 100;
/** Timeout for requests that are not retried. Longer than any response latency. */
const LAST_MS = 12_000;

export class Client {
  readonly #id: number;
  readonly #cluster: Cluster;
  #number = 0;
  #isStopped = false;
  /** True while an operation is in flight. */
  isBusy = false;

  constructor(id: number, cluster: Cluster) {
    this.#id = id;
    this.#cluster = cluster;
  }

  /** Lets the current operation finish and starts no further one. */
  stop(): void {
    this.#isStopped = true;
  }

  next(): void {
    const { env, settings } = this.#cluster;
    const isRead = env.random.chance(0.7);
    this.isBusy = false;
    env.later(env.between(5, isRead ? READ_MS : settings.thinkMs), () => {
      if (this.#isStopped) return;
      this.isBusy = true;
      this.#number += 1;
      if (isRead) this.#read();
      else this.#add(env.random.chance(0.5));
    });
  }

  #add(hasKey: boolean): void {
    const { checks, members, env, hooks } = this.#cluster;
    const { random } = env;
    const key = hasKey ? random.bytes(16) : undefined;
    const bytes = random.bytes(32 * (1 + random.below(3)));
    // Seeded bugs are found with the plainest requests, because those take the least time.
    const isPlain = Object.keys(hooks).length > 0;
    const request = isPlain ? requestOf({ key, eventDigests: bytes }) : mixedRequest(key, bytes);
    const call = checks.begins(`${this.#id}:${this.#number}`, request);
    this.#request<Added | ErrorCode>(
      hasKey,
      (id, reply) => members.get(id)?.add(call.request, reply),
      (response) => {
        env.count(typeof response === 'string' ? response : response.kind);
        if (typeof response === 'object') {
          call.response = response;
          checks.added(call, response);
        } else if (hasKey) return false;
        else if (response !== 'outcome-unknown') call.response = 'refused';
        return true;
      },
    );
  }

  #read(): void {
    const { checks, members } = this.#cluster;
    const begun = checks.seen;
    this.#request<number>(
      true,
      (id, reply) => members.get(id)?.read(reply),
      (size) => {
        checks.read(size, begun);
        return true;
      },
    );
  }

  /**
   * Sends to a random member and waits for a response that passes `accept`. Retries on other
   * members if `isRepeatable`.
   */
  #request<Result>(
    isRepeatable: boolean,
    query: (id: number, reply: (response: Result) => void) => void,
    accept: (response: Result) => boolean,
  ): void {
    const { env, members } = this.#cluster;
    const number = this.#number;
    let isDone = false;
    const end = (): void => {
      isDone = true;
      this.next();
    };
    const attempt = (): void => {
      if (isDone) return;
      const id = env.random.pick([...members.keys()]);
      env.note(() => `client ${this.#id} sends operation ${number} to ${id}`);
      this.#travel(() =>
        query(id, (response) =>
          this.#travel(() => {
            env.note(() => `client ${this.#id} has ${JSON.stringify(response)} for operation ${number}`);
            if (!isDone && accept(response)) end();
          }),
        ),
      );
      if (isRepeatable) env.later(env.between(TIMEOUT_MIN, TIMEOUT_MAX), attempt);
      else env.later(LAST_MS, () => isDone || end());
    };
    attempt();
  }

  /** Messages between clients and members get lost as often as those between members. */
  #travel(arrive: () => void): void {
    const { env } = this.#cluster;
    if (!env.random.chance(env.network.loss)) env.later(env.between(0.2, 10), arrive);
  }
}

/** One event per 32 bytes. Some events have labels, and some requests contain only digests. */
function mixedRequest(key: Uint8Array | undefined, bytes: Uint8Array): AppendRequest {
  const events = Array.from({ length: bytes.length / 32 }, (_, i) => bytes.subarray(32 * i, 32 * i + 32));
  return {
    key,
    seed: bytes.slice(0, 16),
    writer: '',
    eventDigests: concat(...events.map((event) => nativeHash.digest(event))),
    ...(bytes[0]! % 2 === 0 ? { labels: events.map((event) => (event[1]! % 2 === 0 ? [LABEL] : [])) } : {}),
    ...(bytes[0]! % 4 > 0 ? { events } : {}),
  };
}
