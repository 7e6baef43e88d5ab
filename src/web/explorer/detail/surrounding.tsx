// The events that were logged just before and after one event, whether or not they match.
import { type ComponentType } from 'preact';
import { tenantOrAll } from '../../../client/read-scope.ts';
import { type Match } from '../../../core/search/verify/match.ts';
import { ErrorNotice } from '../../shared/components.tsx';
import { useQuery } from '../../shared/hooks.tsx';
import { textOf } from '../../../client/display/columns.ts';
import { MessageLine } from '../fields/message-line.tsx';
import { describeScope } from '../query.ts';
import { formatTimestamp } from '../../shared/time.ts';
import { Marked } from '../fields/value.tsx';
import { useExplorer } from '../context.tsx';
import { t } from '../../shared/texts/texts.ts';

const EACH_SIDE = 5;
const VALUE_CHARS = 40;

interface LineProps {
  readonly event: Match;
}

/** `Line` describes each event. */
export function Surrounding({
  event,
  Line = ColumnsLine,
}: LineProps & { readonly Line?: ComponentType<LineProps> }) {
  const { runJob, query, navigate } = useExplorer();
  const { version } = event;
  const tenant = event.tenant ?? query.tenant;
  const { value: pages, error } = useQuery(() => {
    const options = { ...tenantOrAll(tenant), time: query.time, limit: EACH_SIDE + 1 };
    return Promise.all([
      runJob('readPage', { text: '', options: { ...options, from: version, order: 'asc' } }),
      runJob('readPage', { text: '', options: { ...options, to: version } }),
    ]);
  }, []);
  if (error) return <ErrorNotice error={error} />;
  if (!pages) return <p class="quiet">{t('Verifying…')}</p>;
  const [newer = [], older = []] = pages.map(({ events }) => events.filter((one) => one.version !== version));
  return (
    <>
      <p class="quiet">
        {query.scopeName
          ? t(`Recorded just before and after it in ${query.scopeName}:`)
          : `Recorded just before and after it in ${describeScope({ ...query, tenant })}:`}
      </p>
      <ol class="surrounding">
        {[...newer.toReversed(), event, ...older].map((one) => (
          <li key={one.version}>
            <button
              type="button"
              class="item ellipsis"
              aria-current={one === event || undefined}
              onClick={() => navigate({ event: one.version })}
            >
              <Line event={one} />
            </button>
          </li>
        ))}
      </ol>
    </>
  );
}

function ColumnsLine({ event }: LineProps) {
  const { columns, utc } = useExplorer();
  return (
    <>
      <span class="surrounding-values ellipsis">
        <span class="quiet">{formatTimestamp(event.searchTime, utc)}</span>
        {columns.map((column) => (
          <Marked key={column} name={column} value={textOf(event, column)} chars={VALUE_CHARS} />
        ))}
      </span>
      <MessageLine event={event} />
    </>
  );
}
