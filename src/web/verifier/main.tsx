// The offline verifier: a single HTML file whose Content Security Policy forbids all requests. It
// has no key of its own, and never uses the key that a file names.
import { render } from 'preact';
import { useMemo, useState } from 'preact/hooks';
import { QedError } from '../../base/errors.ts';
import { checkFromError } from '../../base/verdict.ts';
import { needsQuorum } from '../../verify/checks.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { parseTrust, type TrustRoot } from '../../verify/trust.ts';
import { Checks, fieldOf, Note, Facts, onSubmit } from '../console/components.tsx';
import { sentence, formatNumber } from '../console/format.ts';
import { asQedError, useQuery } from '../console/hooks.tsx';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { requestOf, type Expectation } from './inputs.ts';
import { eventTable } from './event-table.ts';
import { headingOf, TOO_LARGE, verifySavedFile, type FileReport } from './verify-file.ts';

const SNIFF_BYTES = 65_536;
const SHOWN_EVENTS = 20;

async function verify(file: File, trust: TrustRoot, expectation?: Expectation): Promise<FileReport> {
  // Choosing the wrong file is not a failed verification.
  if (!/qed-(?:proof|evidence)\/|tlog-proof@/.test(await file.slice(0, SNIFF_BYTES).text())) {
    throw new QedError('bad-request', `the file ${file.name} is not a qed proof, evidence or export file`, {
      hint: 'A spreadsheet export has no proofs. In the console, export the verifiable file instead. Signed states and the output of a feed can only be compared with the log: use qed verify with --compare URL.',
    });
  }
  async function* parts(): AsyncGenerator<Uint8Array> {
    const reader = file.stream().getReader();
    for (let part = await reader.read(); !part.done; part = await reader.read()) yield part.value;
  }
  return verifySavedFile(parts(), trust, Date.now(), expectation && requestOf(expectation));
}

function Verifier() {
  const [keyText, setKeyText] = useState('');
  const [file, setFile] = useState<File>();
  const [expectation, setExpectation] = useState<Expectation>();
  const { trust, keyError } = useMemo((): { trust?: TrustRoot; keyError?: string } => {
    try {
      return keyText.trim() === '' ? {} : { trust: parseTrust(`${keyText.trim()}\n`) };
    } catch (caught) {
      return { keyError: sentence(asQedError(caught).message) };
    }
  }, [keyText]);
  const { value: report, error } = useQuery(
    async () => file && trust && verify(file, trust, expectation),
    [file, trust, expectation],
    { retries: false },
  );

  return (
    <main class="verifier">
      <h1>qed offline verifier</h1>
      <p class="quiet">
        Checks an export, proof or evidence file against a log key that you supply. This page makes no network
        requests.
      </p>
      {location.protocol !== 'file:' && (
        <p class="quiet">
          You can{' '}
          <a href={location.pathname} download="verifier.html">
            download it
          </a>
          . To audit the server that served this page, use the copy in a qed release instead.
        </p>
      )}
      <h2>
        <label for="trust">1. Log key or trust file</label>
      </h2>
      <textarea
        id="trust"
        rows={3}
        spellcheck={false}
        autoComplete="off"
        placeholder="example.org/log+1a2b3c4d+AR…"
        aria-describedby="trust-note"
        aria-invalid={keyError !== undefined}
        onInput={({ currentTarget }) => setKeyText(currentTarget.value)}
      />
      <p id="trust-note" class={keyError === undefined ? 'quiet' : 'verifier-invalid'}>
        {keyError ??
          (trust
            ? `Trusting ${trust.log.name}, ${needsQuorum(trust.policy) ? 'with the' : 'without a'} witness quorum.`
            : 'Get it from a source that you trust, not from the file: a forger can sign a file with any key.')}
      </p>
      <h2>2. File</h2>
      <label class="panel verifier-drop">
        {file && <strong>{file.name}</strong>}
        <span>Drop {file ? 'another' : 'a'} file here, or choose one</span>
        <input
          type="file"
          onChange={({ currentTarget }) => {
            setFile(currentTarget.files?.[0] ?? file);
            // Allows the same file to be selected again.
            currentTarget.value = '';
          }}
        />
      </label>
      <div aria-live="polite">
        {file && !trust && <Note tone="warn" title="Not verified yet: enter the log key" />}
        {file && trust && !report && !error && <Note tone="plain" title="Verifying…" />}
        {error && <Rejection error={error} />}
        {report && <Result {...report} />}
      </div>
      <Compare onChange={setExpectation} />
    </main>
  );
}

function Rejection({ error }: { readonly error: QedError }) {
  const isFailed = checkFromError('file', error).status === 'failed';
  return (
    <Note
      tone={isFailed ? 'bad' : 'warn'}
      title={isFailed ? 'Verification failed: do not trust this file' : 'The file could not be verified'}
    >
      <p>{sentence(error.message)}</p>
      {error.hint !== undefined && <p>{error.hint}</p>}
    </Note>
  );
}

function Result({ tone, title, detail, scope, verdict, events }: FileReport) {
  return (
    <>
      <Note tone={tone} title={headingOf({ title, tone, verdict })}>
        <p>{revealControls(detail)}</p>
        {scope.length > 0 && <Facts facts={Object.fromEntries(scope)} />}
        <Checks verdict={verdict} />
      </Note>
      {events ? <Events events={events} /> : <p class="quiet">{TOO_LARGE}</p>}
    </>
  );
}

function Events({ events }: { readonly events: readonly LoggedEvent[] }) {
  const [count, setCount] = useState(SHOWN_EVENTS);
  const { titles, rows } = useMemo(() => eventTable(events.slice(0, count)), [events, count]);
  if (events.length === 0) return null;
  return (
    <>
      <h2>{events.length > count ? `The first ${formatNumber(count)} events` : 'Events'} in the file</h2>
      <table class="verifier-events">
        <thead>
          <tr>
            {titles.map((title, i) => (
              <th key={i}>{title}</th>
            ))}
          </tr>
        </thead>
        {rows.map(({ version, cells, heading, payload }) => (
          <tbody key={version}>
            <tr>
              {cells.map((cell, i) => (
                <td key={i}>
                  <bdi>{cell}</bdi>
                </td>
              ))}
            </tr>
            <tr>
              <td colSpan={titles.length} class="quiet">
                {payload === '' ? (
                  heading
                ) : (
                  <details>
                    <summary>{heading}</summary>
                    <pre>{payload}</pre>
                  </details>
                )}
              </td>
            </tr>
          </tbody>
        ))}
      </table>
      {events.length > count && (
        <button type="button" onClick={() => setCount(5 * count)}>
          Show more
        </button>
      )}
    </>
  );
}

/** A file proves its own query. Only the user knows whether that is the query they requested. */
function Compare({ onChange }: { readonly onChange: (expectation: Expectation | undefined) => void }) {
  async function submit(form: HTMLFormElement): Promise<void> {
    const [text, file] = [fieldOf(form, 'event'), new FormData(form).get('eventFile')];
    const hasFile = file instanceof File && file.name !== '';
    const event = hasFile ? new Uint8Array(await file.arrayBuffer()) : encodeUtf8(text);
    onChange({
      query: fieldOf(form, 'query'),
      since: fieldOf(form, 'since'),
      until: fieldOf(form, 'until'),
      labels: fieldOf(form, 'labels'),
      tenant: fieldOf(form, 'tenant'),
      tenantKey: fieldOf(form, 'tenantKey'),
      event: hasFile || text !== '' ? event : undefined,
    });
  }
  return (
    <details>
      <summary>Compare with the query or event that you expect</summary>
      <form autoComplete="off" onSubmit={onSubmit(submit)} onReset={() => onChange(undefined)}>
        <label>
          Search <span class="quiet">as it was typed</span>
          <input name="query" placeholder="action=role.granted" />
        </label>
        <label>
          First UTC day
          <input name="since" type="date" />
        </label>
        <label>
          Last UTC day
          <input name="until" type="date" />
        </label>
        <label>
          Labels{' '}
          <span class="quiet">instead of a search: one condition per line, with OR between alternatives</span>
          <textarea name="labels" rows={2} placeholder={'actor:alice\naction:read OR action:write'} />
        </label>
        <label>
          Tenant name{' '}
          <span class="quiet">with a search, labels or an event, empty means the default tenant</span>
          <input name="tenant" />
        </label>
        <label>
          Tenant key <span class="quiet">in hex</span>
          <input name="tenantKey" />
        </label>
        <label>
          Event as text
          <input name="event" />
        </label>
        <label>
          Event as a file
          <input name="eventFile" type="file" />
        </label>
        <button type="submit" class="primary">
          Compare
        </button>{' '}
        <button type="reset">Clear</button>
      </form>
    </details>
  );
}

// Without these handlers, a file dropped outside a file input would replace the page.
for (const name of ['dragover', 'drop']) {
  addEventListener(name, (event) => {
    if (!(event.target instanceof HTMLInputElement && event.target.type === 'file')) event.preventDefault();
  });
}
render(<Verifier />, document.querySelector('#verifier')!);
