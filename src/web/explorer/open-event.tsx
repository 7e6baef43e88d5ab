// The detail panel for the version in the URL, which need not be among the loaded rows.
import { type ComponentProps } from 'preact';
import { useMemo } from 'preact/hooks';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { ErrorNotice, Note } from '../console/components.tsx';
import { formatNumber } from '../console/format.ts';
import { useQuery } from '../console/hooks.tsx';
import { DetailPanel } from './detail/detail-panel.tsx';

interface OpenEventProps extends Omit<ComponentProps<typeof DetailPanel>, 'event'> {
  readonly version: number;
  readonly rows: readonly LoggedEvent[];
}

export function OpenEvent({ version, rows, ...panel }: OpenEventProps) {
  const { client, query, onClose } = panel;
  const row = useMemo(() => rows.find((one) => one.version === version), []);
  const { value: event = row, error } = useQuery(async () => {
    if (row) return row;
    const options = { tenant: query.tenant, since: version, until: version };
    for await (const found of client.find(query.clauses, options)) return found;
    return null;
  }, []);
  const close = (
    <p>
      <button type="button" onClick={onClose}>
        Close
      </button>
    </p>
  );
  return (
    <div class="open-event">
      {event && <DetailPanel {...panel} event={event} />}
      {error && <ErrorNotice error={error} />}
      {!event && (
        <Note
          tone="plain"
          title={`Event ${formatNumber(version)} ${event === null ? 'is not in this result' : 'is not loaded'}`}
        >
          {close}
        </Note>
      )}
    </div>
  );
}
