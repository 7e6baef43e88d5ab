// What an event has changed: in brief for its row, and as a table for the opened event.
import { type ComponentChildren } from 'preact';
import { FIELDS_MAX } from '../../explorer/detail/detail-panel.tsx';
import { Marked } from '../../explorer/fields/value.tsx';
import { revealControls } from '../../../client/display/reveal-controls.ts';
import { useNames } from '../names/named.tsx';
import {
  CHANGES_FIELD,
  formatSide,
  isReordered,
  listEditOf,
  pathOf,
  type Change,
} from '../../shared/activity/changes.ts';
import { ValueLink } from './pivot.tsx';
import { t } from '../../shared/texts/texts.ts';

type Side = 'from' | 'to';

/** Maximum number of added items in a row, and of removed ones. */
const ROW_ITEMS_MAX = 3;
/** Maximum length of a list whose unchanged items the table shows. */
const WHOLE_LIST_MAX = 10;

/** An item that only one side of a list has. */
function Edited({ side, children }: { readonly side: Side; readonly children: ComponentChildren }) {
  return side === 'to' ? <ins>+&nbsp;{children}</ins> : <del>−&nbsp;{children}</del>;
}

/** The host's title of a changed field, or else its logged name. */
function FieldName({ change, chars }: { readonly change: Change; readonly chars?: number }) {
  const title = useNames()?.fieldTitleOf(`${CHANGES_FIELD}.${change.field}`);
  if (title === undefined) return <Marked value={change.field} {...(chars && { chars })} />;
  return <bdi title={revealControls(change.field)}>{title}</bdi>;
}

export function ChangeText({ change, chars }: { readonly change: Change; readonly chars: number }) {
  const edit = listEditOf(change);
  const marked = (side: Side, values: readonly string[]) => (
    <Marked
      name={pathOf(change, side)}
      value={values.length === 0 ? t('(none)') : formatSide(values)}
      chars={chars}
    />
  );
  const items = (side: Side, positions: readonly number[]) => (
    <>
      {positions
        .slice(0, ROW_ITEMS_MAX)
        .map((i) => [' ', <Edited side={side}>{marked(side, [change[side][i]!])}</Edited>])}
      {positions.length > ROW_ITEMS_MAX &&
        ` ${t('({count} more)', { count: positions.length - ROW_ITEMS_MAX })}`}
    </>
  );
  function outcome() {
    if (!edit) return [' ', marked('from', change.from), ' → ', marked('to', change.to)];
    return isReordered(edit)
      ? [' ', <i>{t('reordered')}</i>]
      : [items('to', edit.added), items('from', edit.removed)];
  }
  return (
    <>
      <FieldName change={change} chars={chars} />:{outcome()}
    </>
  );
}

export function ChangeTable({ changes }: { readonly changes: readonly Change[] }) {
  if (changes.length === 0) return null;
  return (
    <>
      <h3 id="changes-title">{t('Changes')}</h3>
      <table class="changes" aria-labelledby="changes-title">
        <thead>
          <tr>
            <th scope="col">{t('Field')}</th>
            <th scope="col">{t('Before')}</th>
            <th scope="col">{t('After')}</th>
          </tr>
        </thead>
        <tbody>
          {changes.slice(0, FIELDS_MAX).map((change, i) => (
            <ChangeRow key={i} change={change} />
          ))}
        </tbody>
      </table>
    </>
  );
}

function ChangeRow({ change }: { readonly change: Change }) {
  const edit = listEditOf(change);
  return (
    <tr>
      <th scope="row">
        <FieldName change={change} />
        {edit && isReordered(edit) && <i class="quiet"> {t('reordered')}</i>}
      </th>
      <SideCell change={change} side="from" edited={edit?.removed} />
      <SideCell change={change} side="to" edited={edit?.added} />
    </tr>
  );
}

interface SideCellProps {
  readonly change: Change;
  readonly side: Side;
  /** The positions of the items that the other side lacks. */
  readonly edited: readonly number[] | undefined;
}

function SideCell({ change, side, edited = [] }: SideCellProps) {
  const values = change[side];
  const isEdited = new Set(edited);
  const isShortened = edited.length > 0 && values.length > WHOLE_LIST_MAX;
  const shown = (isShortened ? edited : [...values.keys()]).slice(0, FIELDS_MAX);
  return (
    <td>
      {values.length === 0 && <span class="quiet">{t('(none)')}</span>}
      {shown.map((i) => {
        const link = <ValueLink field={{ name: pathOf(change, side), value: values[i]! }} />;
        return <div key={i}>{isEdited.has(i) ? <Edited side={side}>{link}</Edited> : link}</div>;
      })}
      {shown.length < values.length && (
        <span class="quiet">{t('and {count} more', { count: values.length - shown.length })}</span>
      )}
    </td>
  );
}
