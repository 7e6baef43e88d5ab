// What the parts of the explorer share.
import { useContext } from 'preact/hooks';
import { createContext } from 'preact';
import { type View, type ExplorerQuery } from './query.ts';
import { type ReadClient } from '../../client/client.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { type Highlighter } from '../../client/display/message.ts';
import { type QuickStats } from '../../client/search/api.ts';
import { type ViewerExport } from '../../client/viewer/messages.ts';
import { type StatsRequest } from './quick.ts';
import { type JobControl, type RunJob } from './worker/jobs.ts';

export interface ExplorerState extends View {
  readonly client: ReadClient;
  /** Passes the job's verdict to `onVerdict`. */
  readonly runJob: RunJob;
  /** Requests unverified statistics of the view's range. Undefined unless the node has answered. */
  readonly askNode: ((request: StatsRequest, control: JobControl) => Promise<QuickStats>) | undefined;
  /** Tells a viewer's host of each file with events that is saved. */
  readonly onExport: ((file: ViewerExport) => void) | undefined;
  readonly columns: readonly string[];
  readonly highlight: Highlighter;
  /** False if the user cannot change the text of the query. */
  readonly canFilter: boolean;
  readonly navigate: (change: Partial<View>) => void;
  readonly search: (change: Partial<ExplorerQuery>) => void;
  /** Receives the verdict of every further read, so that no success stays beside a gap. */
  readonly onVerdict: (verdict: ClientVerdict) => void;
}

export const ExplorerContext = createContext<ExplorerState | undefined>(undefined);

export const useExplorer = (): ExplorerState => useContext(ExplorerContext)!;
