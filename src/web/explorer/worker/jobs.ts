// The operations that may read many events, and therefore run in the worker.
import { type SearchStatus } from '../../../client/search/api.ts';
import { exportCsv, exportVerifiable } from '../export/exports.ts';
import { readPage } from '../results.ts';

export type Progress = Pick<SearchStatus, 'read' | 'total' | 'matches'>;

export interface JobControl {
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: Progress) => void;
}

export const JOBS = { readPage, exportCsv, exportVerifiable };

export type JobName = keyof typeof JOBS;

export type RunJob = <Name extends JobName>(
  name: Name,
  input: Parameters<(typeof JOBS)[Name]>[1],
  control?: JobControl,
) => Promise<Awaited<ReturnType<(typeof JOBS)[Name]>>>;
