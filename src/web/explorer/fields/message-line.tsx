// One line that describes an event.
import { useMemo } from 'preact/hooks';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type LoggedEvent } from '../../../core/verify/logged-event.ts';
import { Content } from '../../shared/content.tsx';
import { payloadFields } from '../../../client/display/columns.ts';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { isProse, messageOf, pairOf, type Field } from '../../../client/display/message.ts';
import { Marked } from './value.tsx';
import { useExplorer } from '../context.tsx';

const TEXT_CHARS = 300;
const VALUE_CHARS = 160;

export function MessageLine({ event }: { readonly event: LoggedEvent }) {
  const { columns, highlight } = useExplorer();
  const all = useMemo(() => payloadFields(event), [event]);
  const fields = useMemo(() => messageOf(all, columns, highlight), [event, highlight, columns.join('\n')]);
  const { text = '', kind } = event;
  if (text === '' || kind !== KIND.client) return <Content event={event} chars={TEXT_CHARS} />;
  return (
    <span class="message">
      {all.length === 0 && <Marked value={text} chars={TEXT_CHARS} />}
      {fields.map((field, i) => (
        <span key={i} title={revealControls(field.name)}>
          {i === 0 && isProse(field.name) ? (
            <Marked {...field} chars={VALUE_CHARS} />
          ) : (
            <Pair field={field} labels={event.labels} />
          )}{' '}
        </span>
      ))}
    </span>
  );
}

function Pair({ field, labels = [] }: { readonly field: Field; readonly labels: LoggedEvent['labels'] }) {
  const { name, value } = field;
  const { highlight } = useExplorer();
  // A rule of this name reads another member, so only the path finds this one.
  const isShadowed =
    labels.some((label) => label.startsWith(`${name}:`)) && !labels.includes(`${name}:${value}`);
  const { key, pieces } = pairOf(
    { name: isShadowed ? `.${name}` : name, value },
    highlight(value, name),
    VALUE_CHARS,
  );
  return (
    <span class="pair">
      <bdi class="quiet">{revealControls(key)}</bdi>
      <bdi>{pieces.map(({ text, isMatch }) => (isMatch ? <mark>{text}</mark> : text))}</bdi>
    </span>
  );
}
