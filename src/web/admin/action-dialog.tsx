// The dialog through which every change passes. Only submitting its form sends a request.
import { type ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type QedError } from '../../core/base/errors.ts';
import { type SettingResponse } from '../../client/admin/setting-changes.ts';
import { type ChangeResult } from '../../client/admin/submit.ts';
import { ErrorNotice, Note, onSubmit } from '../shared/components.tsx';
import { formatNumber } from '../shared/format.ts';
import { asQedError } from '../shared/hooks.tsx';
import { Problems, Untrusted } from './page.tsx';

interface ActionDialogProps<Result> {
  readonly title: string;
  /** The text of the button that submits. */
  readonly action: string;
  readonly isDestructive?: boolean;
  /** False while the input is not acceptable. */
  readonly isReady?: boolean;
  readonly run: (form: HTMLFormElement) => Promise<Result>;
  /** Shown while `run` is pending. */
  readonly progress?: ComponentChildren;
  /** Renders the result, which replaces the form. */
  readonly renderResult: (result: Result) => ComponentChildren;
  /** A change may be in effect even without a result, if its response was lost. */
  readonly onClose: (result: Result | undefined) => void;
  readonly children: ComponentChildren;
}

export function ActionDialog<Result extends object>(props: ActionDialogProps<Result>) {
  const { title, action, isDestructive, isReady = true, progress } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const outcome = useRef<HTMLDivElement>(null);
  const [{ isBusy, result, error }, setState] = useState<{
    isBusy?: true;
    result?: Result;
    error?: QedError;
  }>({});
  useLayoutEffect(() => dialog.current!.showModal(), []);
  useLayoutEffect(() => {
    if (isBusy || result || error) outcome.current!.focus();
  }, [isBusy, result, error]);

  async function submit(form: HTMLFormElement): Promise<void> {
    if (isBusy || !isReady) return;
    setState({ isBusy: true });
    try {
      setState({ result: await props.run(form) });
    } catch (caught) {
      setState({ error: asQedError(caught) });
    }
  }

  const close = (): void => dialog.current!.close();
  // A stray Escape must not discard a result, which may be a secret that is shown only once.
  const keepOpen = (event: Event) => (isBusy || result) && event.preventDefault();
  return (
    <dialog
      ref={dialog}
      class="panel"
      aria-labelledby="dialog-title"
      onCancel={keepOpen}
      onKeyDown={(event) => event.key === 'Escape' && keepOpen(event)}
      onClose={() => props.onClose(result)}
    >
      <h2 id="dialog-title">
        <Untrusted text={title} />
      </h2>
      <form autoComplete="off" onSubmit={onSubmit(submit)}>
        {!result && <fieldset disabled={isBusy}>{props.children}</fieldset>}
        <div ref={outcome} tabIndex={-1} class="outcome">
          {isBusy && (progress ?? <p class="quiet">Waiting for the log…</p>)}
          {error && <ErrorNotice error={error} />}
          {result && props.renderResult(result)}
        </div>
        <div class="buttons">
          <button type="button" class={result && 'primary'} disabled={isBusy} onClick={close}>
            {result ? 'Done' : 'Cancel'}
          </button>
          {!result && (
            <button
              type="submit"
              class={isDestructive ? 'primary danger' : 'primary'}
              disabled={isBusy || !isReady}
            >
              {action}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

/** Announces `title` only if the verified log has the change. */
export function Confirmation({ response, verdict, title }: ChangeResult & { readonly title: string }) {
  if (verdict.status !== 'verified')
    return <Problems verdict={verdict} title="The node reports this change, but it could not be verified" />;
  return (
    <Note tone="good" title={title}>
      <p>Verified: event {formatNumber(response.version)} records this change.</p>
    </Note>
  );
}

export function SettingConfirmation(props: ChangeResult<SettingResponse> & { readonly title: string }) {
  const names = props.response.unaffectedTenants;
  return (
    <>
      <Confirmation {...props} />
      {names.length > 0 && (
        <p>
          The node reports that these tenants keep their own settings: <Untrusted text={names.join(', ')} />.
        </p>
      )}
    </>
  );
}
