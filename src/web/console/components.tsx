// Shared components: errors, digests and timestamps.
import { createContext, type ComponentChildren } from 'preact';
import { useContext, useLayoutEffect } from 'preact/hooks';
import { errorDescriptions } from '../../base/error-descriptions.ts';
import { describeVerdict, type ClientVerdict } from '../../verify/checks.ts';
import { type QedError } from '../../base/errors.ts';
import { type Evidence } from '../../verify/evidence/evidence.ts';
import { sentence, formatAgo, formatFullTime, shorten } from './format.ts';

/** Receives the verification failures displayed below it, so that no success stays beside them. */
export const FailureListener = createContext<(error: QedError) => void>(() => undefined);

/** Shows an error and its hint. Verification failures look distinct from network errors. */
export function ErrorNotice({ error }: { readonly error: QedError }) {
  const isRejected = error.kind === 'verification';
  const onFailure = useContext(FailureListener);
  useLayoutEffect(() => {
    if (isRejected) onFailure(error);
  }, [error]);
  if (needsKey(error)) {
    return (
      <Note tone="plain" title="API key required">
        <p>
          {error.code === 'forbidden' && 'Your API key lacks the required permission. '}
          <a href="#/sign-in">Sign in</a> with a key that allows this.
        </p>
      </Note>
    );
  }
  if (error.code === 'unreachable') {
    return (
      <div class="note warn" role="alert">
        <strong>The node is not responding</strong>
        <p>If it is restarting, it will be available shortly.</p>
      </div>
    );
  }
  const remedy = error.hint ?? (isRejected ? errorDescriptions[error.code] : undefined);
  return (
    <div class={`note ${isRejected ? 'bad' : 'warn'}`} role="alert">
      <strong>{isRejected ? 'Verification failed: do not trust this response' : titleOf(error)}</strong>
      <p>{sentence(error.message)}</p>
      {remedy !== undefined && <p>{remedy}</p>}
    </div>
  );
}

export function needsKey(error: QedError | undefined): boolean {
  return error?.code === 'unauthorized' || error?.code === 'forbidden';
}

function titleOf({ kind }: QedError): string {
  return kind === 'bug' ? 'Internal console error' : 'Operation failed';
}

export function Digest({ hex }: { readonly hex: string }) {
  return <code title={hex}>{shorten(hex)}</code>;
}

export function Ago({ time, now }: { readonly time: number; readonly now: number }) {
  return (
    <time dateTime={new Date(time).toISOString()} title={formatFullTime(time)}>
      {formatAgo(time, now)}
    </time>
  );
}

export function Note({
  tone,
  title,
  children,
}: {
  readonly tone: 'good' | 'warn' | 'bad' | 'plain';
  readonly title: ComponentChildren;
  readonly children?: ComponentChildren;
}) {
  return (
    <div class={`note ${tone}`} role="status">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** The same lines that the command line prints. */
export function Checks({ verdict }: { readonly verdict: ClientVerdict }) {
  return (
    <ul class="checks">
      {describeVerdict(verdict).map(({ isVerified, text }) => (
        <li key={text} class={isVerified ? 'good' : 'plain'}>
          {text}
        </li>
      ))}
    </ul>
  );
}

/** Returns the value of a form field. */
export function fieldOf(form: HTMLFormElement, name: string): string {
  const value = new FormData(form).get(name);
  return typeof value === 'string' ? value : '';
}

/** Downloads text as a file. */
export function saveAs(name: string, text: string | readonly string[]): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text].flat(), { type: 'application/octet-stream' }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

export function Contradiction({ evidence }: { readonly evidence: Evidence }) {
  return (
    <Note tone="bad" title="This log has signed conflicting statements">
      <p>Save the evidence. It can be verified with only the public key of the log.</p>
      <button type="button" onClick={() => saveAs('evidence.json', `${JSON.stringify(evidence, null, 2)}\n`)}>
        Save the evidence
      </button>
    </Note>
  );
}

export function LostHistory({ head }: { readonly head: unknown }) {
  return (
    <Note tone="bad" title="A recovery has lost events that this browser had verified">
      <p>This is reported only once. Save the signed snapshot as evidence, then reload the page.</p>
      <button type="button" onClick={() => saveAs('lost-head.json', `${JSON.stringify(head, null, 2)}\n`)}>
        Save the snapshot
      </button>
    </Note>
  );
}
