// The operations that may read many events, and therefore run in the worker.
import { type ReadClient } from '../../../client/client.ts';
import { type SearchStatus } from '../../../client/search/api.ts';
import { exportCsv, exportVerifiable } from '../export/exports.ts';
import { readTrailRows } from '../export/trail-csv.ts';
import { TOP_VALUES } from '../../../client/display/columns.ts';
import { readQuick, readStats } from '../quick.ts';
import { readPage, type PageRequest } from '../results.ts';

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

export const JOBS = {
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
