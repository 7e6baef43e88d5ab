// The events that were logged just before and after one event, whether or not they match.
import { useEffect } from 'preact/hooks';
import { type Match } from '../../../client/search/api.ts';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { ErrorNotice } from '../../console/components.tsx';
import { useQuery } from '../../console/hooks.tsx';
import { textOf } from '../columns.ts';
import { MessageLine } from '../fields/message-line.tsx';
import { describeScope, type ExplorerQuery } from '../query.ts';
import { formatTimestamp } from '../time.ts';
import { type RunJob } from '../worker/jobs.ts';
import { Marked } from '../fields/value.tsx';

const EACH_SIDE = 5;
const VALUE_CHARS = 40;

export interface SurroundingProps {
  readonly runJob: RunJob;
  readonly query: ExplorerQuery;
  readonly event: Match;
  readonly columns: readonly string[];
  readonly utc: boolean;
  readonly onOpen: (version: number) => void;
  readonly onVerdict: (verdict: ClientVerdict) => void;
}

export function Surrounding({ runJob, query, event, columns, utc, onOpen, onVerdict }: SurroundingProps) {
  const { version } = event;
  const tenant = event.tenant ?? query.tenant;
  const { value: pages, error } = useQuery(() => {
    const options = { tenant, time: query.time, limit: EACH_SIDE + 1 };
    return Promise.all([
      runJob('readPage', { text: '', options: { ...options, from: version, order: 'asc' } }),
      runJob('readPage', { text: '', options: { ...options, to: version } }),
    ]);
  }, []);
  useEffect(() => pages?.forEach(({ status }) => onVerdict(status.verdict)), [pages]);
  if (error) return <ErrorNotice error={error} />;
  if (!pages) return <p class="detail-small">Verifying…</p>;
  const [newer = [], older = []] = pages.map(({ events }) => events.filter((one) => one.version !== version));
  return (
    <>
      <p class="detail-small">Adjacent events in {describeScope({ ...query, tenant })}, in log order.</p>
      <ol class="surrounding">
        {[...newer.toReversed(), event, ...older].map((one) => (
          <li key={one.version}>
            <button
              type="button"
              aria-current={one === event || undefined}
              onClick={() => onOpen(one.version)}
            >
              <span class="surrounding-values">
                <span class="quiet">{formatTimestamp(one.eventTime, utc)}</span>
                {columns.map((column) => (
                  <Marked key={column} name={column} value={textOf(one, column)} chars={VALUE_CHARS} />
                ))}
              </span>
              <MessageLine event={one} columns={columns} />
            </button>
          </li>
        ))}
      </ol>
    </>
  );
}
