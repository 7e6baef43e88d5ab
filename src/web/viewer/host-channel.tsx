// The viewer's connection to its host, the page that embeds it. Messages go to and come from the
// parent window alone, and only if the node lists its origin.
import { fieldsOf, type Fields } from '../../core/base/json.ts';
import { sleep } from '../../core/base/sleep.ts';
import { type ViewerMessage } from '../../client/viewer/messages.ts';
import { type AskHost } from './names/names.ts';
import { fetchInfo } from '../shared/this-node.tsx';

const ANSWER_TIMEOUT_MS = 10_000;

export interface HostChannel {
  readonly send: (message: ViewerMessage) => Promise<void>;
  /** Receives the host's messages, not yet validated, until `signal` is aborted. */
  readonly listen: (receive: (message: Fields) => void, signal: AbortSignal) => void;
  readonly ask: AskHost;
}

/** Undefined unless the viewer is in a frame. */
export function openHostChannel(): HostChannel | undefined {
  if (parent === window) return undefined;
  let origins: Promise<readonly string[]> | undefined;
  const allowedOrigins = () =>
    (origins ??= fetchInfo().then(
      ({ embedOrigins }) => embedOrigins,
      () => {
        origins = undefined;
        return [];
      },
    ));

  const send: HostChannel['send'] = async (message) => {
    // The browser delivers only the message whose target is the parent's origin.
    for (const origin of await allowedOrigins()) parent.postMessage(message, origin);
  };
  const listen: HostChannel['listen'] = (receive, signal) => {
    async function check({ source, origin, data }: MessageEvent<unknown>): Promise<void> {
      if (source !== parent || !(await allowedOrigins()).includes(origin)) return;
      // The browser logs a warning for each message to one of the other origins.
      origins = Promise.resolve([origin]);
      receive(fieldsOf(data));
    }
    addEventListener('message', (message) => void check(message), { signal });
  };
  const ask: AskHost = async (question) => {
    // The serial is random, because a counter would restart after a reload and could match a late
    // answer.
    const serial = Math.random();
    const done = new AbortController();
    let captions: unknown;
    listen((message) => {
      if (message['type'] !== 'qed:answer' || message['serial'] !== serial) return;
      captions = message['captions'];
      done.abort();
    }, done.signal);
    await send({ type: 'qed:question', serial, question });
    await sleep(ANSWER_TIMEOUT_MS, done.signal);
    done.abort();
    return captions;
  };
  return { send, listen, ask };
}
