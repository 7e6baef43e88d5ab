// Drives the search of one query: passes each input to `step`, and runs the jobs that it asks for.
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { type ExplorerQuery } from './query.ts';
import { LIMITS } from './results.ts';
import { initialState, type Request, type SearchState } from './search-state.ts';
import { step, type Input } from './search-step.ts';
import { type Progress, type RunJob } from './worker/jobs.ts';

export class SearchRun {
  readonly #runJob: RunJob;
  readonly #onChange: () => void;
  /** The jobs that are running, by the ID of their request. */
  readonly #jobs = new Map<number, AbortController>();
  #state: SearchState;

  constructor(runJob: RunJob, query: ExplorerQuery, onChange: () => void, limits = LIMITS) {
    this.#runJob = runJob;
    this.#onChange = onChange;
    this.#state = initialState(query, limits);
  }

  get state(): SearchState {
    return this.#state;
  }

  send(input: Input): void {
    const { state, actions } = step(this.#state, input, Date.now());
    if (state === this.#state) return;
    this.#state = state;
    for (const action of actions) {
      if (action.type === 'start') void this.#run(action.request);
      else this.#jobs.get(action.id)?.abort();
    }
    this.#onChange();
  }

  async #run({ id, job, input }: Request): Promise<void> {
    const stop = new AbortController();
    const { signal } = stop;
    const onProgress = (progress: Progress): void => this.send({ type: 'progress', id, progress });
    this.#jobs.set(id, stop);
    try {
      const value = await this.#runJob(job, input, { signal, onProgress });
      this.send({ type: 'response', id, value, isAborted: signal.aborted });
    } catch (caught) {
      const error = caught instanceof QedError ? caught : new QedError('bug', reasonOf(caught));
      this.send({ type: 'error', id, error, isAborted: signal.aborted });
    } finally {
      this.#jobs.delete(id);
    }
  }
}
