// The detail panel for the version in the URL, which need not be among the loaded rows.
import { type ComponentProps } from 'preact';
import { useMemo } from 'preact/hooks';
import { type Match } from '../../client/search/api.ts';
import { ErrorNotice, Note } from '../console/components.tsx';
import { formatNumber } from '../console/format.ts';
import { useQuery } from '../console/hooks.tsx';
import { DetailPanel } from './detail/detail-panel.tsx';
import { searchVersion } from './detail/event-proof.ts';

interface OpenEventProps extends Omit<ComponentProps<typeof DetailPanel>, 'event'> {
  readonly version: number;
  readonly rows: readonly Match[];
}

export function OpenEvent({ version, rows, ...panel }: OpenEventProps) {
  const { client, query, onClose } = panel;
  const row = useMemo(() => rows.find((one) => one.version === version), []);
  const { value: event = row, error } = useQuery(async () => {
    if (row) return row;
    for await (const found of searchVersion(client, query, version)) return found;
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
          title={`Event ${formatNumber(version)} ${event === null ? 'is not in this scope' : 'is not loaded'}`}
        >
          {close}
        </Note>
      )}
    </div>
  );
}
