// One line that says what is proven about the result, and expands to what that relies on.
import { type ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { errorDescriptions } from '../../base/error-descriptions.ts';
import { type QedError } from '../../base/errors.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { Checks } from '../console/components.tsx';
import { type Remark } from './comparison.ts';
import { Notes } from './notes.tsx';
import { type ShownNote } from './results.ts';
import { type Summary } from './summary.ts';

interface VerdictLineProps {
  readonly summary: Summary;
  readonly verdict: ClientVerdict | undefined;
  readonly notes: readonly ShownNote[];
  readonly remark: Remark | undefined;
  readonly rules: readonly string[];
  readonly error: QedError | undefined;
  /** Where the trusted key comes from. */
  readonly children: ComponentChildren;
}

export function VerdictLine({
  summary: { status, title, text },
  verdict,
  notes,
  remark,
  rules,
  error,
  children,
}: VerdictLineProps) {
  const [isOpen, setOpen] = useState(false);
  const isProblem = status === 'failed' || status === 'incomplete';
  // The proof holds, but probably for another question than the one that was meant.
  const isNeutral = notes.some(({ kind }) => kind === 'unknown-field');
  return (
    <div class="panel verdict-line" data-status={status} data-neutral={isNeutral || undefined}>
      <p role={isProblem ? 'alert' : 'status'}>
        <strong>{title}</strong>
        {status === 'verified' ? ', ' : ': '}
        {text}
        {error && <span class="hint">{error.hint ?? errorDescriptions[error.code]}</span>}
      </p>
      {verdict && !error && (
        <>
          <button type="button" class="link" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            What this relies on
          </button>
          {isOpen && (
            <div class="basis">
              <p>
                This browser verifies each page of rows as it loads. These are the checks of{' '}
                {isProblem
                  ? 'the first page that was not verified'
                  : verdict.reliesOnIndex
                    ? 'the latest page that used the index'
                    : `the ${status === 'partial' ? 'first' : 'latest'} page`}
                .
              </p>
              <Checks verdict={verdict} />
              {children}
            </div>
          )}
        </>
      )}
      <Notes notes={notes} remark={remark} rules={rules} />
    </div>
  );
}
