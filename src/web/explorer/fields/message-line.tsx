// One line that describes an event.
import { useMemo } from 'preact/hooks';
import { KIND } from '../../../protocol/entry-kinds.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { Content } from '../../console/content.tsx';
import { payloadFields } from '../columns.ts';
import { revealControls } from '../detail/payload-tokens.ts';
import { isProse, messageOf } from './message.ts';
import { Marked } from './value.tsx';
import { useExplorer } from '../context.tsx';

const [TEXT_CHARS, VALUE_CHARS] = [300, 160];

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
          {(i > 0 || !isProse(field.name)) && (
            <bdi class="quiet">{revealControls(field.name.split('.').at(-1)!)}=</bdi>
          )}
          <Marked {...field} chars={VALUE_CHARS} />{' '}
        </span>
      ))}
    </span>
  );
}
