// The printable report of a query. It replaces the page while it is open.
import { render } from 'preact';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { Checks } from '../../console/components.tsx';
import { formatCount, formatNumber, INCOMPLETE } from '../../console/format.ts';
import { revealControls } from '../detail/payload-tokens.ts';
import { formatInstant } from '../instant.ts';
import { describe } from '../query.ts';
import { limitsOf } from '../summary.ts';
import { gapsOf, type ExportRequest, type Report } from './exports.ts';
import { textOf, titleOf } from '../columns.ts';

const PAYLOAD_CHARS_MAX = 300;

type Props = Report & ExportRequest & { readonly origin: string | undefined; readonly utc: boolean };

export function showReport(props: Props, onClose: () => void): void {
  const root = document.createElement('div');
  root.className = 'report';
  const closed = new AbortController();
  function close(): void {
    closed.abort();
    render(null, root);
    root.remove();
    onClose();
  }
  const { signal } = closed;
  addEventListener('hashchange', close, { signal });
  addEventListener('keydown', ({ key }) => key === 'Escape' && close(), { signal });
  document.body.append(root);
  render(<ReportPage {...props} onClose={close} />, root);
  root.querySelector('button')?.focus();
}

function describePayload({ text, payload, erasure, event }: LoggedEvent): string {
  if (text !== undefined)
    return text.length > PAYLOAD_CHARS_MAX ? `${text.slice(0, PAYLOAD_CHARS_MAX)}…` : text;
  if (event) return `${formatCount(event.length, 'byte')} of binary data`;
  return erasure ? `erased by ${erasure.writer}: ${erasure.reason}` : payload;
}

function ReportPage(props: Props & { readonly onClose: () => void }) {
  const { origin, query, columns, events, status, utc, onClose } = props;
  const { verdict, unknown } = status;
  const isTruncated = status.next !== undefined;
  const isVerified = verdict.status === 'verified';
  const count = formatCount(events.length, 'event');
  const complete = [count, 'verified', 'none missing', ...limitsOf(unknown)].join(', ');
  return (
    <main>
      <div class="report-actions">
        <button type="button" class="primary" onClick={() => print()}>
          Print
        </button>
        <button type="button" onClick={onClose}>
          Back to the events
        </button>
      </div>
      <h1>Audit log report{(isTruncated || !isVerified) && ' (incomplete)'}</h1>
      {!isVerified && (
        <p class="report-warning">
          {INCOMPLETE}. {gapsOf(verdict)}
        </p>
      )}
      {isTruncated && (
        <p class="report-warning">
          This report has only the newest {count}. Older matches may exist: narrow the query, or export a
          file.
        </p>
      )}
      <dl class="detail-facts">
        <dt>Log</dt>
        <dd>{origin}</dd>
        <dt>Query</dt>
        <dd>{describe(query)}</dd>
        <dt>Result</dt>
        <dd>{isVerified && !isTruncated ? complete : `${count} listed`}</dd>
        <dt>Created</dt>
        <dd>{formatInstant(Date.now(), utc)}</dd>
      </dl>
      <Checks verdict={verdict} />
      <p>
        The browser that created this report ran these checks. A printout is not a proof: for that, export the
        verifiable file. Payloads are cut after {PAYLOAD_CHARS_MAX} characters.
      </p>
      <table>
        <thead>
          <tr>
            {['Version', 'Time', ...columns.map(titleOf), 'Writer', 'Payload'].map((title, i) => (
              <th key={i}>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {events.map((event) => (
            <tr key={event.version}>
              <td>{formatNumber(event.version)}</td>
              <td>{formatInstant(event.eventTime, utc)}</td>
              {columns.map((column, i) => (
                <td key={i}>{revealControls(textOf(event, column))}</td>
              ))}
              <td>{event.writer}</td>
              <td>
                {event.text === undefined ? (
                  <em>{revealControls(describePayload(event))}</em>
                ) : (
                  <code>{revealControls(describePayload(event))}</code>
                )}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </main>
  );
}
