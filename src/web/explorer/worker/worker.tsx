// Runs searches in a web worker, so that hashing and parsing never block the page.
//
// Each job has its own client, which uses the page's transport and head store. It therefore sends
// renewed tokens, and accepts only snapshots that extend what the page has verified.
import { QedError } from '../../../core/base/errors.ts';
import { type ClientOptions } from '../../../client/client.ts';
import { fetchTransport, type Transport } from '../../../client/transport/transport.ts';
import { checkUnchanged, type HeadStore } from '../../../core/verify/live/verified-head.ts';
import { type SignedSnapshotJson } from '../../../core/protocol/proofs/proof.ts';
import { type Evidence } from '../../../core/verify/evidence/evidence.ts';
import { jobRunnerOf, type JobControl, type JobName, type Progress, type RunJob } from './jobs.ts';
import { connectPort } from './rpc.ts';
import { createWorker } from '../../shared/start-worker.tsx';

type PageOptions = ClientOptions & { readonly headStore: HeadStore };
type PlainOptions = Pick<ClientOptions, 'endpoints' | 'apiKey' | 'trust'>;
type HttpRequest = Parameters<Transport> extends [...infer Rest, AbortSignal] ? Rest : never;

function pageFunctions(options: PageOptions, { onProgress }: JobControl, finished: AbortSignal) {
  const { transport = fetchTransport(), headStore, onEvidence } = options;
  return {
    send: (...request: HttpRequest) => transport(...request, finished),
    loadHead: headStore.load,
    saveHead: headStore.save,
    setAside: (head: SignedSnapshotJson) => headStore.setAside?.(head),
    onEvidence: (evidence: Evidence) => onEvidence?.(evidence),
    onProgress: (progress: Progress) => onProgress?.(progress),
  };
}

function serveJob(port: MessagePort) {
  const stop = new AbortController();
  const functions = { run, stop: () => stop.abort() };
  const page = connectPort<ReturnType<typeof pageFunctions>>(port, functions);
  const transport: Transport = (method, url, headers, body, signal) =>
    new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason as Error));
      page('send', method, url, headers, body).then(resolve, reject);
    });
  const headStore: HeadStore = {
    load: () => page('loadHead'),
    setAside: (head) => page('setAside', head),
    save: (head, previous) =>
      page('saveHead', head, previous).catch(async (error: unknown) => {
        // The client recognizes a conflict by the class of its error, which a message loses.
        checkUnchanged(await page('loadHead'), previous);
        throw error;
      }),
  };

  function run(options: PlainOptions, name: JobName, input: unknown): Promise<unknown> {
    const runJob = jobRunnerOf({
      ...options,
      transport,
      headStore,
      onEvidence: (evidence) => void page('onEvidence', evidence),
    });
    return runJob(name, input as never, {
      signal: stop.signal,
      onProgress: ({ read, total, matches }) => void page('onProgress', { read, total, matches }),
    });
  }
  return functions;
}

/** The entry point of the worker. */
export function serveJobs(): void {
  addEventListener('message', ({ ports }) => serveJob(ports[0]!));
}

/** The worker runs the page's own script, which the browser has already downloaded. */
function startWorker() {
  const worker = createWorker('search-worker', import.meta.url);
  const crash = new AbortController();
  worker.addEventListener('error', () =>
    crash.abort(new QedError('bug', 'the search worker has stopped', { hint: 'Reload the page.' })),
  );
  return { worker, crashed: crash.signal };
}

let started: ReturnType<typeof startWorker> | undefined;

/** `options` are those of the page's client. */
export function createJobRunner(options: PageOptions): RunJob {
  const { worker, crashed } = (started ??= startWorker());
  const { endpoints, apiKey, trust } = options;
  return async (name, input, control = {}): Promise<never> => {
    crashed.throwIfAborted();
    const { port1, port2 } = new MessageChannel();
    const finished = new AbortController();
    const job = connectPort<ReturnType<typeof serveJob>>(
      port1,
      pageFunctions(options, control, finished.signal),
    );
    worker.postMessage(undefined, [port2]);
    control.signal?.addEventListener('abort', () => void job('stop'), finished);
    try {
      return (await new Promise<unknown>((resolve, reject) => {
        crashed.addEventListener('abort', () => reject(crashed.reason as Error), finished);
        job('run', { endpoints, apiKey, trust }, name, input).then(resolve, reject);
      })) as never;
    } finally {
      finished.abort();
      port1.close();
    }
  };
}
