// Shared components: notes, errors, lists of facts, tables and forms.
import { createContext, type ComponentChildren } from 'preact';
import { useContext, useLayoutEffect } from 'preact/hooks';
import { errorDescriptions } from '../../core/base/error-descriptions.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { type QedError } from '../../core/base/errors.ts';
import { downloadName } from './download-name.ts';
import { sentence } from './format.ts';
import { type Findings } from './this-node.tsx';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { describeVerdict } from '../../client/display/describe-verdict.ts';
import { t } from './texts/texts.ts';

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
      <Note tone="plain" title={error.code === 'forbidden' ? 'Permission denied' : 'API key required'}>
        <p>
          {error.code === 'forbidden' && 'You lack the required permission. '}
          <a href="#/sign-in">Sign in</a> with a key that allows this.
        </p>
      </Note>
    );
  }
  const remedy = error.hint ?? (isRejected ? errorDescriptions[error.code] : undefined);
  return (
    <div class={`note ${isRejected ? 'bad' : 'warn'}`} role="alert">
      <strong>
        {isRejected ? t('Verification failed: do not trust this response') : t('Operation failed')}
      </strong>
      <p lang="en">{sentence(error.message)}</p>
      {remedy !== undefined && <p lang="en">{remedy}</p>}
    </div>
  );
}

export function needsKey(error: QedError | undefined): boolean {
  return error?.code === 'unauthorized' || error?.code === 'forbidden';
}

interface NoteProps {
  readonly tone: 'good' | 'partial' | 'warn' | 'bad' | 'plain';
  readonly title: ComponentChildren;
  readonly children?: ComponentChildren;
}

export function Note({ tone, title, children }: NoteProps) {
  return (
    <div class={`note ${tone}`} role="status">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** Shows a verdict's checks, in the same lines that the command line prints. */
export function Checks({ verdict }: { readonly verdict: ClientVerdict }) {
  return (
    <ul class="checks" lang="en">
      {describeVerdict(verdict).map(({ isVerified, text }) => (
        <li key={text} class={isVerified ? 'good' : 'plain'}>
          {text}
        </li>
      ))}
    </ul>
  );
}

/** Links to the customer's guide, which the node serves. */
export function KeepEvidenceLink() {
  return (
    <a href="keep-evidence.html" target="_blank" rel="noreferrer">
      {t('How to keep evidence')}
    </a>
  );
}

type Fact = readonly [name: string, value: ComponentChildren];

/** Omits the facts without a value. */
export function Facts({
  facts,
}: {
  readonly facts: Readonly<Record<string, ComponentChildren>> | readonly Fact[];
}) {
  const list: readonly Fact[] = Array.isArray(facts) ? facts : Object.entries(facts);
  return (
    <dl>
      {list.map(
        ([name, value]) =>
          Boolean(value) && [
            <dt>{name}</dt>,
            <dd>{typeof value === 'string' ? revealControls(value) : value}</dd>,
          ],
      )}
    </dl>
  );
}

interface TableProps {
  readonly label: string;
  readonly head: readonly string[];
  readonly rows: readonly (readonly ComponentChildren[])[];
}

export function Table({ label, head, rows }: TableProps) {
  return (
    // The table's frame is focusable, so that the keyboard can scroll it in a narrow window.
    <div class="wide" role="region" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {head.map((name) => (
              <th scope="col">{name}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([name, ...cells]) => (
            <tr>
              <th scope="row">{name}</th>
              {cells.map((cell) => (
                <td>{cell}</td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface TabsProps<Name> {
  readonly label: string;
  readonly names: readonly Name[];
  readonly chosen: Name;
  readonly onChange: (name: Name) => void;
}

export function Tabs<Name extends string>({ label, names, chosen, onChange }: TabsProps<Name>) {
  return (
    <div class="tabs" role="group" aria-label={label}>
      {names.map((name) => (
        <button key={name} type="button" aria-pressed={name === chosen} onClick={() => onChange(name)}>
          {name}
        </button>
      ))}
    </div>
  );
}

export const onSubmit = (handle: (form: HTMLFormElement) => unknown) => (submitted: SubmitEvent) => {
  submitted.preventDefault();
  handle(submitted.currentTarget as HTMLFormElement);
};

/** Returns the value of a form field. */
export function fieldOf(form: HTMLFormElement, name: string): string {
  const value = new FormData(form).get(name);
  return typeof value === 'string' ? value : '';
}

/** Downloads text as a file, whose name also gets the tenant and the date. */
export function saveAs(
  name: string,
  text: string | readonly (string | Blob)[],
  tenant: string | null | undefined,
): void {
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob([text].flat(), { type: 'application/octet-stream' }));
  link.download = downloadName(name, tenant, Date.now());
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

const FINDINGS = {
  evidence: [
    'This log has signed conflicting statements',
    'Anyone can verify the evidence with its public key.',
  ],
  'lost-head': [
    'A recovery has lost events that this browser had verified',
    'This is reported only once. Save the signed snapshot as evidence, then reload the page.',
  ],
} as const;

export function FindingNotes({
  findings,
  tenant,
}: {
  readonly findings: Findings;
  readonly tenant?: string | undefined;
}) {
  return Object.entries(findings).map(([name, json]) => {
    const [title, advice] = FINDINGS[name as keyof Findings];
    return (
      <Note key={name} tone="bad" title={t(title)}>
        <p>{t(advice)}</p>
        <button
          type="button"
          onClick={() => saveAs(`${name}.json`, `${JSON.stringify(json, null, 2)}\n`, tenant)}
        >
          {t('Save the evidence')}
        </button>
      </Note>
    );
  });
}
