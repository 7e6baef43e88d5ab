// The two inputs of the verifier: public keys, and files.
import { useLayoutEffect } from 'preact/hooks';
import { revealControls } from '../../client/display/reveal-controls.ts';
import { needsQuorum } from '../../core/verify/checks.ts';
import { sentence } from '../shared/format.ts';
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
        <label for="trust-0">1. Public key or trust file</label>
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

/** Only the user says which export is the newest: names and dates come from the operator. */
export interface ChosenFiles {
  readonly earlier: readonly File[];
  readonly newest: File | undefined;
}

export const newestLast = ({ earlier, newest }: ChosenFiles): readonly File[] =>
  newest ? [...earlier, newest] : earlier;

interface FileFieldsProps {
  readonly chosen: ChosenFiles;
  readonly onChange: (chosen: ChosenFiles) => void;
}

const isSame = (a: File, b: File): boolean =>
  a.name === b.name && a.size === b.size && a.lastModified === b.lastModified;

export function FileFields({ chosen, onChange }: FileFieldsProps) {
  const { earlier, newest } = chosen;
  const files = newestLast(chosen);
  function addEarlier(given: readonly File[]): void {
    const added = given.filter((one) => !files.some((file) => isSame(file, one)));
    if (added.length > 0) onChange({ earlier: [...earlier, ...added], newest });
  }
  /** The file that was the newest becomes an earlier one, so that no evidence drops out. */
  function setNewest(file: File | undefined): void {
    if (file) onChange({ earlier: files.filter((one) => !isSame(one, file)), newest: file });
  }
  function remove(file: File): void {
    onChange({
      earlier: earlier.filter((one) => one !== file),
      newest: file === newest ? undefined : newest,
    });
  }
  // The whole page takes files. Otherwise the browser would open one that misses both zones.
  useLayoutEffect(() => {
    function onDrag(event: DragEvent): void {
      const isFileInput = event.target instanceof HTMLInputElement && event.target.type === 'file';
      if (isFileInput || !event.dataTransfer?.types.includes('Files')) return;
      event.preventDefault();
      if (event.type === 'drop') addEarlier(Array.from(event.dataTransfer.files));
    }
    const stop = new AbortController();
    for (const type of ['dragover', 'drop'] as const) addEventListener(type, onDrag, stop);
    return () => stop.abort();
  }, [chosen]);
  const item = (file: File) => (
    <li key={file}>
      <bdi>{revealControls(file.name)}</bdi>
      {file !== newest && (
        <button
          type="button"
          class="link"
          aria-label={`Mark as newest: ${file.name}`}
          onClick={() => setNewest(file)}
        >
          Mark as newest
        </button>
      )}
      <button type="button" class="link" aria-label={`Remove ${file.name}`} onClick={() => remove(file)}>
        Remove
      </button>
    </li>
  );
  return (
    <>
      <h2>2. Files</h2>
      <p class="quiet">To compare exports, fill both places. To check one file by itself, use either.</p>
      <DropZone title="Earlier exports" multiple onFiles={addEarlier} />
      <ul class="verifier-files">{earlier.map(item)}</ul>
      <DropZone title="Newest export" multiple={false} onFiles={([file]) => setNewest(file)} />
      <ul class="verifier-files">{newest && item(newest)}</ul>
    </>
  );
}

interface DropZoneProps {
  readonly title: string;
  readonly multiple: boolean;
  readonly onFiles: (files: readonly File[]) => void;
}

function DropZone({ title, multiple, onFiles }: DropZoneProps) {
  return (
    <label class="panel verifier-drop">
      <b>{title}</b> {multiple ? 'Drop them here, or choose files' : 'Drop it here, or choose a file'}
      <input
        type="file"
        multiple={multiple}
        onChange={({ currentTarget }) => {
          onFiles(Array.from(currentTarget.files ?? []));
          // Allows a removed file to be selected again.
          currentTarget.value = '';
        }}
      />
    </label>
  );
}
