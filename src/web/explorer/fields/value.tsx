// Text with the query's matches marked, and the buttons that include or exclude a value.
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { excerpt, type Field } from '../../../client/display/message.ts';
import { useExplorer } from '../context.tsx';
import { withFilter } from '../query-text.ts';

const TITLE_CHARS = 200;

interface MarkedProps {
  readonly name?: string;
  readonly value: string;
  /** Maximum number of characters. Longer text is cut around its first match. */
  readonly chars?: number;
}

export function Marked({ name, value, chars = Infinity }: MarkedProps) {
  const { highlight } = useExplorer();
  return (
    <bdi>
      {excerpt(value, highlight(value, name), chars).map(({ text, isMatch }) =>
        isMatch ? <mark>{revealControls(text)}</mark> : revealControls(text),
      )}
    </bdi>
  );
}

export function Value({ tabIndex, ...marked }: MarkedProps & Field & { readonly tabIndex?: number }) {
  const { query, search, canFilter } = useExplorer();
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
        search({ text: withFilter(query.text, marked, verb === 'Exclude') });
      }}
    />
  );
  return (
    <span class="filterable" title={title}>
      <span class="text">
        <Marked {...marked} />
      </span>
      {canFilter && (
        <span class="filters">
          {button('Include')}
          {button('Exclude')}
        </span>
      )}
    </span>
  );
}
