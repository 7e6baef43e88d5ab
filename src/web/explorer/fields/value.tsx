// Text with the query's matches marked, and the buttons that include or exclude a value.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { revealControls } from '../detail/payload-tokens.ts';
import { excerpt, type Field, type Highlighter } from './message.ts';

interface QueryActions {
  readonly highlight: Highlighter;
  /** Undefined if the user cannot change the query. */
  readonly onFilter?: ((field: Field, isExcluded: boolean) => void) | undefined;
}

export const QueryContext = createContext<QueryActions>({ highlight: () => [] });

const TITLE_CHARS = 200;

interface MarkedProps {
  readonly name?: string;
  readonly value: string;
  /** Longer text is cut around its first match. */
  readonly chars?: number;
}

export function Marked({ name, value, chars = Infinity }: MarkedProps) {
  const { highlight } = useContext(QueryContext);
  return (
    <bdi>
      {excerpt(value, highlight(value, name), chars).map(({ text, isMatch }) =>
        isMatch ? <mark>{revealControls(text)}</mark> : revealControls(text),
      )}
    </bdi>
  );
}

export function Value({ tabIndex, ...marked }: MarkedProps & Field & { readonly tabIndex?: number }) {
  const { onFilter } = useContext(QueryContext);
  const { name, value } = marked;
  const title = revealControls(value.slice(0, TITLE_CHARS));
  const button = (verb: 'Include' | 'Exclude') => (
    <button
      type="button"
      class={verb.toLowerCase()}
      tabIndex={tabIndex}
      title={`${verb} this value`}
      aria-label={`${verb} ${name}:${title}`}
      onClick={(click) => {
        click.stopPropagation();
        onFilter?.({ name, value }, verb === 'Exclude');
      }}
    />
  );
  return (
    <span class="filterable" title={title}>
      <span class="text">
        <Marked {...marked} />
      </span>
      {onFilter && (
        <span class="filters">
          {button('Include')}
          {button('Exclude')}
        </span>
      )}
    </span>
  );
}
