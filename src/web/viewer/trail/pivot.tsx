// A pivot is a click on a name or a value: it shows all events that have it, whatever the filters
// were. The viewer adds nothing to the browser's history, so it has a Back button of its own.
import { createContext, type ComponentChildren } from 'preact';
import { useContext, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Field } from '../../../client/display/message.ts';
import { Marked } from '../../explorer/fields/value.tsx';
import { withFilter } from '../../explorer/query-text.ts';
import { UNFILTERED, type View } from '../../explorer/query.ts';
import { t } from '../../shared/texts/texts.ts';

const PIVOTS_MAX = 20;
/** Maximum length of a value that a click searches for. The query ends up in the host's address. */
const VALUE_CHARS_MAX = 500;

/** Receives the query of a pivot. */
export const PivotContext = createContext<(text: string) => void>(() => undefined);

/** `undo` is undefined until the first pivot, and after the reader has cleared the filters. */
export function usePivots(view: View, onNavigate: (view: View) => void) {
  const [earlier, setEarlier] = useState<readonly View[]>([]);
  const last = earlier.at(-1);
  useLayoutEffect(() => {
    if (view.query.text === '') setEarlier([]);
  }, [view.query.text]);
  function pivot(text: string): void {
    setEarlier([...earlier, view].slice(-PIVOTS_MAX));
    onNavigate({ ...view, query: { ...view.query, ...UNFILTERED, text }, event: undefined });
  }
  function undo(): void {
    setEarlier(earlier.slice(0, -1));
    onNavigate({ ...last!, utc: view.utc });
  }
  return { pivot, undo: last && undo, last };
}

/** The button takes the focus after each pivot, which removes the control that had it. */
export function BackButton({ undo, last }: ReturnType<typeof usePivots>) {
  const button = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => button.current?.focus({ preventScroll: true }), [last]);
  if (!undo) return null;
  function goBack(): void {
    // The last step back removes this button.
    button.current?.parentElement?.focus({ preventScroll: true });
    undo?.();
  }
  return (
    <button type="button" class="back" ref={button} title={t('Return to the previous view')} onClick={goBack}>
      {t('Back')}
    </button>
  );
}

interface PivotLinkProps {
  readonly query: string;
  readonly title?: string;
  readonly class: string;
  readonly tabIndex?: number | undefined;
  readonly children: ComponentChildren;
}

export function PivotLink({ query, class: look, ...props }: PivotLinkProps) {
  const pivot = useContext(PivotContext);
  function onClick(click: MouseEvent): void {
    // Otherwise the click would reach the row, which opens its event.
    click.stopPropagation();
    // A drag that selects the text, to copy it, also ends with a click.
    const selection = getSelection();
    const isSelecting =
      click.detail > 0 &&
      selection?.isCollapsed === false &&
      selection.containsNode(click.target as Node, true);
    if (!isSelecting) pivot(query);
  }
  return <button type="button" class={`pivot ${look}`} onClick={onClick} {...props} />;
}

/** `children` replace the value's text. */
export function ValueLink({
  field,
  children,
}: {
  readonly field: Field;
  readonly children?: ComponentChildren;
}) {
  const text = children ?? <Marked name={field.name} value={field.value || '""'} />;
  if (field.value === '' || field.value.length > VALUE_CHARS_MAX) return <>{text}</>;
  return (
    <PivotLink
      class="value-link"
      title={t('Show all events with this value')}
      query={withFilter('', field, false)}
    >
      {text}
    </PivotLink>
  );
}
