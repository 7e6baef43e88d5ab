// The two inputs of the verifier: public keys, and files.
import { useLayoutEffect } from 'preact/hooks';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { needsQuorum } from '../../verify/checks.ts';
import { sentence } from '../console/format.ts';
import { type EnteredKeys } from './inputs.ts';

interface KeyFieldsProps {
  /** The content of each field. */
  readonly keys: readonly EnteredKeys[];
  readonly onInput: (field: number, text: string) => void;
}

export function KeyFields({ keys, onInput }: KeyFieldsProps) {
  return (
    <>
      <h2>
        <label for="trust-0">1. Log key or trust file</label>
      </h2>
      {keys.map(({ trusts, problem }, i) => (
        <div key={i}>
          <textarea
            id={`trust-${i}`}
            rows={2}
            spellcheck={false}
            autoComplete="off"
            placeholder="example.org/log+1a2b3c4d+AR…"
            aria-label={i > 0 ? `Key ${i + 1}` : undefined}
            aria-describedby={`trust-note-${i}`}
            aria-invalid={problem !== undefined}
            onInput={({ currentTarget }) => onInput(i, currentTarget.value)}
          />
          <p id={`trust-note-${i}`} class={problem === undefined ? 'quiet' : 'verifier-invalid'}>
            {problem === undefined ? describeTrusts(trusts) : sentence(problem)}{' '}
            {i === keys.length - 1 && trusts.length > 0 && (
              <button type="button" class="link" onClick={() => onInput(i + 1, '')}>
                Add another key
              </button>
            )}
          </p>
        </div>
      ))}
    </>
  );
}

function describeTrusts(trusts: EnteredKeys['trusts']): string {
  if (trusts.length === 0)
    return 'Paste the public key that you got in writing. Never take it from a file that you want to check: a forger can sign with any key.';
  const names = trusts.map(
    ({ log, policy }) => log.name + (needsQuorum(policy) ? ', with the witness quorum' : ''),
  );
  return `Trusting ${names.join(' and ')}.`;
}

interface FileFieldProps {
  readonly files: readonly File[];
  readonly onChange: (files: readonly File[]) => void;
}

const isSame = (a: File, b: File): boolean =>
  a.name === b.name && a.size === b.size && a.lastModified === b.lastModified;

export function FileField({ files, onChange }: FileFieldProps) {
  function add(chosen: FileList | null): void {
    const added = Array.from(chosen ?? []).filter((one) => !files.some((file) => isSame(file, one)));
    if (added.length > 0) onChange([...files, ...added]);
  }
  // The whole page takes files. Otherwise the browser would open one that misses the zone.
  useLayoutEffect(() => {
    function onDrag(event: DragEvent): void {
      const isFileInput = event.target instanceof HTMLInputElement && event.target.type === 'file';
      if (isFileInput || !event.dataTransfer?.types.includes('Files')) return;
      event.preventDefault();
      if (event.type === 'drop') add(event.dataTransfer.files);
    }
    const stop = new AbortController();
    for (const type of ['dragover', 'drop'] as const) addEventListener(type, onDrag, stop);
    return () => stop.abort();
  }, [files]);
  return (
    <>
      <h2>2. Files</h2>
      <label class="panel verifier-drop">
        {files.length === 0
          ? 'Drop your exports here, or choose files'
          : 'To compare, drop more exports here, or choose files'}
        <input
          type="file"
          multiple
          onChange={({ currentTarget }) => {
            add(currentTarget.files);
            // Allows a removed file to be selected again.
            currentTarget.value = '';
          }}
        />
      </label>
      <ul class="verifier-files">
        {files.map((file) => (
          <li key={file}>
            <bdi>{revealControls(file.name)}</bdi>
            <button
              type="button"
              class="link"
              aria-label={`Remove ${file.name}`}
              onClick={() => onChange(files.filter((one) => one !== file))}
            >
              Remove
            </button>
          </li>
        ))}
      </ul>
    </>
  );
}
