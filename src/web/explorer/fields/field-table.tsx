// The explorer's columns: time, tenant, the chosen fields, and a message made of the others.
import { useMemo } from 'preact/hooks';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { lacksLabels } from '../../../core/protocol/proofs/payloads.ts';
import { MISSING } from '../../shared/content.tsx';
import { cellFields, isUnknown, titleOf, widthOf } from '../../../client/display/columns.ts';
import { useExplorer } from '../context.tsx';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { OpenButton, Table, type CellsProps, type TableProps } from '../table.tsx';
import { formatTimestamp } from '../../shared/time.ts';
import { MessageLine } from './message-line.tsx';
import { Value } from './value.tsx';

const VALUE_CHARS = 200;
const VALUES_MAX = 2;
const TENANT_CHARS = 12;
const PADDING_CHARS = 3;

export function FieldTable(props: Pick<TableProps, 'results' | 'onEdge'>) {
  const { columns, query } = useExplorer();
  const { rows } = props.results;
  const widths = useMemo(
    () => columns.map((column) => widthOf(rows, column) + PADDING_CHARS),
    [columns.join('\n')],
  );
  // In a log that uses no tenants, the column would only repeat "(default)".
  const hasTenants = query.tenant === undefined && rows.some(({ tenant }) => tenant !== undefined);
  const header = (look: string, title: string, chars: number) => (
    <th class={look} title={title} style={{ '--width': `${chars}ch` }}>
      {title}
    </th>
  );
  const head = (
    <>
      {hasTenants && header('tenant', 'Tenant', TENANT_CHARS)}
      {columns.map((column, i) => header('value', titleOf(column), widths[i]!))}
      <th class="payload">Message</th>
    </>
  );
  const chars = widths.reduce((sum, width) => sum + width, hasTenants ? TENANT_CHARS : 0);
  return <Table {...props} head={head} chars={chars} Cells={hasTenants ? CellsWithTenant : Cells} />;
}

const CellsWithTenant = (props: CellsProps) => <Cells {...props} hasTenant />;

function Cells({ event, tabIndex, hasTenant }: CellsProps & { readonly hasTenant?: boolean }) {
  const { columns, utc } = useExplorer();
  const { version, searchTime, payloadStatus } = event;
  const cells = useMemo(() => columns.map((name) => cellFields(event, name)), [event, columns.join('\n')]);
  const timestamp = formatTimestamp(searchTime, utc);
  const tenant = event.tenant && revealControls(event.tenant);
  return (
    <>
      <td class="time">
        <OpenButton version={version} time={timestamp} tabIndex={tabIndex}>
          {timestamp}
        </OpenButton>
      </td>
      {hasTenant && (
        <td class="tenant" title={tenant}>
          {/* The name of a tenant is removed with the payload. */}
          {tenant ?? <i class="quiet">{event.payload ? '(default)' : '(unknown)'}</i>}
        </td>
      )}
      {cells.map((values, i) => (
        <td key={columns[i]} class="value" data-missing={i === 0 ? MISSING[payloadStatus] : undefined}>
          <div>
            {isUnknown(event, columns[i]!) && <span class="quiet">(unknown)</span>}
            {values.slice(0, VALUES_MAX).map((field) => (
              <Value key={field.value} {...field} chars={VALUE_CHARS} tabIndex={tabIndex} />
            ))}
            {values.length > VALUES_MAX && <span class="quiet">+{values.length - VALUES_MAX}</span>}
          </div>
        </td>
      ))}
      <td class="payload">
        {lacksLabels(event) && <span class="badge">Label names missing</span>}
        {event.kind !== KIND.client && event.writer !== '' && <span class="badge">By {event.writer}</span>}
        <MessageLine event={event} />
      </td>
    </>
  );
}
