// Erasure: a query, its preview, a typed confirmation, and the proofs of past erasures.
import { useRef, useState } from 'preact/hooks';
import { createClient } from '../../client/client.ts';
import { type ErasurePreview, type ErasureProgress, type ErasureResult } from '../../client/erasure/api.ts';
import { tenantOrAll } from '../../client/read-scope.ts';
import { LONG_SCAN_EVENTS } from '../../client/search/status.ts';
import { ErrorNotice, fieldOf, Note, onSubmit } from '../shared/components.tsx';
import { formatCount, formatNumber } from '../shared/format.ts';
import { useCounter, useQuery } from '../shared/hooks.tsx';
import { ActionDialog } from './action-dialog.tsx';
import { useAdmin } from './context.tsx';
import { ErasureHistory, ProofButton } from './erasure-history.tsx';
import { Caveats, NearMissNotes, Preview } from './erasure-preview.tsx';
import { Heading, Problems, Untrusted } from './page.tsx';
import { describeTenant, TenantSwitch } from './tenant-field.tsx';

export function ErasurePage() {
  const { caller } = useAdmin();
  const [runs, countRun] = useCounter();
  return (
    <>
      <Heading title="Erasure" scope="erase">
        Permanently removes the content of events from all nodes and the archive, for example at a person's
        request. The proof that they were logged remains.
      </Heading>
      <TenantSwitch page="erasure" />
      {caller.scopes.includes('erase') && <NewErasure onRun={countRun} />}
      <ErasureHistory key={runs} />
    </>
  );
}

/** The query is never in the URL: it is personal data, and a link must not prepare an erasure. */
function NewErasure({ onRun }: { readonly onRun: () => void }) {
  const { log, tenant } = useAdmin();
  // Any change of the input discards the preview, so that only what is shown can be erased.
  const [request, setRequest] = useState<{ readonly query: string; readonly quick?: boolean }>();
  const [progress, onProgress] = useState<ErasureProgress>();
  const [isConfirming, setConfirming] = useState(false);
  const { value: preview, error } = useQuery(
    async (signal) => {
      onProgress(undefined);
      return (
        request &&
        createClient(log.options).previewErasure(request.query, {
          ...tenantOrAll(tenant),
          quick: request.quick,
          signal,
          onProgress,
        })
      );
    },
    [request],
    { retries: false },
  );
  const discard = (): void => setRequest(undefined);
  function close(hasRun: boolean): void {
    setConfirming(false);
    if (!hasRun) return;
    discard();
    onRun();
  }
  return (
    <>
      <form class="ask" onSubmit={onSubmit((form) => setRequest({ query: fieldOf(form, 'query') }))}>
        <label>
          Events to erase
          <input
            name="query"
            required
            autoComplete="off"
            spellcheck={false}
            placeholder="Email, user ID or query"
            onInput={discard}
          />
        </label>
        <button type="submit" class="primary">
          Preview
        </button>
      </form>
      <p class="quiet">
        Name everything that identifies the person, such as{' '}
        <code>usr_81 OR ann@example.org OR "Ann Lee"</code>.{' '}
        {tenant !== undefined && (
          <>
            For the whole tenant, enter <code>*</code>.{' '}
          </>
        )}
        A preview changes nothing.
      </p>
      {error && <ErrorNotice error={error} />}
      {request && !preview && !error && <Progress progress={progress} onStop={discard} />}
      {request && !request.quick && !preview && !error && (progress?.total ?? 0) >= LONG_SCAN_EVENTS && (
        <p class="quiet">
          This search reads every event, to prove that it misses none.{' '}
          <button type="button" class="link" onClick={() => setRequest({ ...request, quick: true })}>
            Use a quick search
          </button>{' '}
          to let the node select, without that proof.
        </p>
      )}
      {preview && <Preview preview={preview} onErase={() => setConfirming(true)} />}
      {request && preview && isConfirming && (
        <EraseDialog query={request.query} preview={preview} onClose={close} />
      )}
    </>
  );
}

const PHASES = { searching: 'Searching', erasing: 'Erasing', purging: 'Purging the archive' } as const;

function Progress({
  progress,
  onStop,
}: {
  readonly progress: ErasureProgress | undefined;
  readonly onStop: () => void;
}) {
  const { phase = 'searching', done = 0, total = 0 } = progress ?? {};
  return (
    <div class="ask">
      <label>
        {PHASES[phase]}
        {total > 0
          ? `: ${formatNumber(done)} of ${formatCount(total, phase === 'purging' ? 'segment' : 'event')}`
          : '…'}
        <progress value={done} max={Math.max(total, 1)} />
      </label>
      <button type="button" onClick={onStop}>
        Stop
      </button>
    </div>
  );
}

interface EraseDialogProps {
  readonly query: string;
  readonly preview: ErasurePreview;
  readonly onClose: (hasRun: boolean) => void;
}

function EraseDialog({ query, preview, onClose }: EraseDialogProps) {
  const { tenant } = useAdmin();
  const [typed, setTyped] = useState('');
  const [progress, onProgress] = useState<ErasureProgress>();
  const stop = useRef<AbortController | undefined>(undefined);
  const phrase = `erase ${preview.erasable}`;
  function run(form: HTMLFormElement): Promise<ErasureResult> {
    const { signal } = (stop.current = new AbortController());
    return preview.run({ reason: fieldOf(form, 'reason').trim(), signal, onProgress });
  }
  return (
    <ActionDialog
      title={`Erase ${formatCount(preview.erasable, 'event')}`}
      action="Erase permanently"
      isDestructive
      isReady={typed.trim().toLowerCase() === phrase}
      run={run}
      progress={
        <Progress
          progress={progress}
          onStop={() => stop.current?.abort(new Error('you stopped the erasure'))}
        />
      }
      renderResult={(result) => <Outcome result={result} preview={preview} />}
      onClose={() => onClose(stop.current !== undefined)}
    >
      <p>
        This erases the matches of{' '}
        <code>
          <Untrusted text={query} />
        </code>{' '}
        in <Untrusted text={describeTenant(tenant)} />. It cannot be undone.
      </p>
      <label>
        Reason
        <input
          name="reason"
          required
          pattern=".*\S.*"
          maxLength={250}
          placeholder="Such as request 2026-31"
        />
      </label>
      <p class="quiet">The reason is logged forever. Give a case number, and no personal data.</p>
      <label>
        To confirm, type <strong>{phrase}</strong>
        <input spellcheck={false} onInput={({ currentTarget }) => setTyped(currentTarget.value)} />
      </label>
    </ActionDialog>
  );
}

function Outcome({ result, preview }: { readonly result: ErasureResult; readonly preview: ErasurePreview }) {
  const { verified, verdict, erased, erasures, archived, revertible, oldData = [], save } = result;
  return (
    <>
      {verified ? (
        <Note tone="good" title={`Erased ${formatCount(erased, 'event')}`}>
          <p>
            Verified: the erasure is logged, and a new search finds nothing left to erase
            {verdict.reliesOnIndex && ", by the log's index"}.
          </p>
        </Note>
      ) : verdict.status === 'partial' ? (
        <Note tone="partial" title={`Erased ${formatCount(erased, 'event')}; others may match`}>
          <p>
            Verified: these events are erased. That the node found every match is not proven. To prove that
            none remains, preview again without the quick search.
          </p>
          <Caveats preview={preview} />
        </Note>
      ) : (
        <>
          <Problems verdict={verdict} title="The erasure is incomplete" />
          <p>
            Confirmed as erased: {formatNumber(erased)} of {formatCount(preview.erasable, 'previewed event')}.
            Events that were logged after the preview are not included. To finish, preview and erase again
            with the same reason.
          </p>
        </>
      )}
      <NearMissNotes nearMisses={preview.nearMisses} />
      <p>
        {archived && 'The node reports that the erasure has reached the archive. '}
        {revertible === true && 'The erasure has not reached the archive, so a restore could undo it. '}
        {revertible === false && 'The archive has the erasure, but may still have the content. '}
        {archived === false &&
          revertible === undefined &&
          'It is unknown whether the erasure has reached the archive. To find out, erase again with the same reason. '}
        {oldData.map(
          (folder) => `No erasure reaches ${folder}, which a recovery has set aside on the node. `,
        )}
        Exports and other copies are not affected.
      </p>
      {erasures.length > 0 && <ProofButton version={erasures[0]!} save={save} />}
    </>
  );
}
