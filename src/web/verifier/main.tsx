// The offline verifier: a single HTML file whose Content Security Policy forbids all requests. It
// has no key of its own, and never trusts the key that a file names.
import { render } from 'preact';
import { useState } from 'preact/hooks';
import { type QedError } from '../../core/base/errors.ts';
import { checkFromError } from '../../core/base/verdict.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { Checks, fieldOf, Note, Facts, onSubmit } from '../shared/components.tsx';
import { sentence } from '../shared/format.ts';
import { useQuery } from '../shared/hooks.tsx';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { checkFiles, type Progress } from './check-files.tsx';
import { ComparisonResult } from './comparison-result.tsx';
import { EventList } from './event-list.tsx';
import { FileFields, KeyFields, newestLast, type ChosenFiles } from './fields.tsx';
import { readKeys, requestOf, type Expectation } from './inputs.ts';
import { VERSIONS_COVERED } from './scope.ts';
import { headingOf, TOO_LARGE, type FileReport } from './verify-file.ts';

function Verifier() {
  const [keys, setKeys] = useState([readKeys('')]);
  const [chosen, setChosen] = useState<ChosenFiles>({ earlier: [], newest: undefined });
  const [expectation, setExpectation] = useState<Expectation>();
  const [progress, setProgress] = useState<Progress>();
  const files = newestLast(chosen);
  const trusts = keys.flatMap((field) => field.trusts);
  // An invalid field may be the one that revokes a key. Without any key, several files can still
  // be compared, although that proves nothing.
  const needsKey =
    keys.some(({ problem }) => problem !== undefined) || (files.length === 1 && trusts.length === 0);
  const needsNewest = files.length > 1 && !chosen.newest;
  const isReady = files.length > 0 && !needsKey && !needsNewest;
  async function check(signal: AbortSignal) {
    setProgress(undefined);
    if (!isReady) return undefined;
    const request = expectation ? requestOf(expectation) : {};
    return checkFiles(files, { trusts, request, signal, onProgress: setProgress });
  }
  const { value: outcome, error } = useQuery(check, [chosen, keys, expectation], { retries: false });

  return (
    <main class="verifier">
      <h1>qed offline verifier</h1>
      <p class="quiet">
        Compare exports of an audit trail to see whether an event was removed, or check that one file is
        authentic. Your files stay on this computer: this page makes no network requests.
      </p>
      {location.protocol !== 'file:' && (
        <p class="quiet">
          The server that sent this page could alter it. Use the one from a qed release, or{' '}
          <a href={location.pathname} download="verifier.html">
            keep your own copy
          </a>{' '}
          from before any dispute.
        </p>
      )}
      <KeyFields keys={keys} onInput={(field, text) => setKeys(keys.toSpliced(field, 1, readKeys(text)))} />
      <FileFields chosen={chosen} onChange={setChosen} />
      <div aria-live="polite">
        {files.length > 0 && needsKey && <Note tone="warn" title="Not verified yet: enter the public key" />}
        {needsNewest && <Note tone="warn" title="Not compared yet: add or mark the newest export" />}
        {isReady && !outcome && !error && (
          <Note tone="plain" title={progress?.text ?? 'Verifying…'}>
            <progress aria-label="Progress" value={progress?.share ?? 0} />
          </Note>
        )}
        {error && <Rejection error={error} />}
        {outcome &&
          ('report' in outcome ? <Result {...outcome.report} /> : <ComparisonResult {...outcome} />)}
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

function Result({ tone, title, detail, plainDetail, scope, verdict, events }: FileReport) {
  const { [VERSIONS_COVERED]: versions, ...facts } = Object.fromEntries(scope);
  return (
    <>
      <Note tone={tone} title={headingOf({ title, tone, verdict })}>
        <p>{revealControls(plainDetail ?? detail)}</p>
        {scope.length > 0 && <Facts facts={facts} />}
        <details open={verdict.status === 'incomplete' && plainDetail === undefined}>
          <summary>Technical details</summary>
          {plainDetail !== undefined && <p>{revealControls(detail)}</p>}
          {versions !== undefined && <Facts facts={{ [VERSIONS_COVERED]: versions }} />}
          <Checks verdict={verdict} />
        </details>
      </Note>
      {!events && <p class="quiet">{TOO_LARGE}</p>}
      {events?.[0] && (
        <>
          <h2>Events in the file</h2>
          <EventList events={events.map((event) => ({ event }))} />
        </>
      )}
    </>
  );
}

/** A file proves its own query. Only the user knows whether that is the query they requested. */
function Compare({ onChange }: { readonly onChange: (expectation: Expectation | undefined) => void }) {
  async function submit(form: HTMLFormElement): Promise<void> {
    const text = fieldOf(form, 'event');
    const file = new FormData(form).get('eventFile');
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
