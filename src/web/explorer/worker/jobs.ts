// The operations that may read many events, and therefore run in the worker.
import { createReadClient, type ClientOptions, type ReadClient } from '../../../client/client.ts';
import { type SearchStatus } from '../../../client/search/api.ts';
import { type Transport } from '../../../client/transport/transport.ts';
import { exportCsv, exportVerifiable } from '../export/exports.ts';
import { readTrailRows } from '../export/trail-rows.ts';
import { TOP_VALUES } from '../../../client/display/columns.ts';
import { readQuick, readStats } from '../quick.ts';
import { readPage, type Meter, type PageRequest } from '../results.ts';

export type Progress = Pick<SearchStatus, 'read' | 'total' | 'matches'>;

export interface JobControl {
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: Progress) => void;
}

async function countValues(
  client: ReadClient,
  { text, options, field }: PageRequest & { readonly field: string },
  control: JobControl,
) {
  const search = client.search(text, { ...options, ...control, notes: false });
  const counts = await search.countBy(field);
  return { ...counts, values: counts.values.slice(0, TOP_VALUES), status: search.status };
}

const JOBS = {
  readQuick,
  readStats,
  readPage,
  countValues,
  readTrailRows,
  exportCsv,
  exportVerifiable,
};

export type JobName = keyof typeof JOBS;

export type JobResult<Name extends JobName> = Awaited<ReturnType<(typeof JOBS)[Name]>>;

export type RunJob = <Name extends JobName>(
  name: Name,
  input: Parameters<(typeof JOBS)[Name]>[1],
  control?: JobControl,
) => Promise<JobResult<Name>>;

/** Runs each job with a client of its own, which counts the bytes that the job downloads. */
export function jobRunnerOf(options: ClientOptions & { readonly transport: Transport }): RunJob {
  return (name, input, control = {}) => {
    const meter: Meter = { bytes: 0 };
    const transport: Transport = async (method, url, headers, body, signal) => {
      meter.onRequest?.();
      // A search that has been stopped still asks for its next page.
      signal.throwIfAborted();
      const response = await options.transport(method, url, headers, body, signal);
      meter.bytes += response.bytes.length;
      return response;
    };
    const client = createReadClient({ ...options, discover: false, allowIncomplete: true, transport });
    return JOBS[name](client, input as never, control, meter) as never;
  };
}
