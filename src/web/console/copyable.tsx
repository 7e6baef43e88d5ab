// Text with a button that copies it.
import { useRef, useState } from 'preact/hooks';

export function Copyable({ text, action }: { readonly text: string; readonly action: string }) {
  const shown = useRef<HTMLPreElement>(null);
  const [outcome, setOutcome] = useState('');
  async function copy(): Promise<void> {
    try {
      await navigator.clipboard.writeText(text);
      setOutcome('Copied');
    } catch {
      // The clipboard is available only with HTTPS or on localhost.
      getSelection()?.selectAllChildren(shown.current!);
      setOutcome('Selected: press Ctrl+C or ⌘C to copy');
    }
  }
  return (
    <div class="copyable">
      <pre ref={shown}>{text}</pre>
      <div>
        <button type="button" onClick={() => void copy()}>
          {action}
        </button>{' '}
        <span class="quiet" role="status">
          {outcome}
        </span>
      </div>
    </div>
  );
}
