import { type LoggedEvent } from '../../core/verify/logged-event.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { cellOf, defaultColumns, summarizeFields, titleOf, withNames } from './columns.ts';

const rowOf = (text: string, ...labels: string[]) =>
  ({ text, payload: encodeUtf8(text), labels: labels as readonly string[] }) as LoggedEvent;

it('chooses the actor first, then the most frequent labels', () => {
  const rows = [rowOf('', 'rare:1', 'ip:1', 'date:2025-01'), rowOf('', 'ip:2', 'actor:a')];
  expect(defaultColumns(rows)).toEqual(['actor', 'ip', 'rare']);
});

it('reads labels and paths, and counts a value once per event', () => {
  const row = rowOf('{"a":[{"id":9007199254740993},{"id":"x"},{"id":"x"}]}', 'arn:aws:s3', 'plain');
  expect(['a.id', 'arn', 'label'].map((name) => cellOf(row, name))).toEqual([
    ['9007199254740993', 'x'],
    ['aws:s3'],
    ['plain'],
  ]);
  const [top] = summarizeFields([row, rowOf('{"a":{"id":"x"}}'), rowOf('{"a":{"id":"x"}} trailing')]);
  expect(top).toMatchObject({ name: 'a.id', events: 3, values: [{ value: 'x', count: 3 }, { count: 1 }] });
});

it('reads the pairs and JSON of a log line, but of no other value', () => {
  const texts = [
    'login user=ann',
    '{"msg":"user=bob"}',
    JSON.stringify({ log: '{"user":"cy"}' }),
    '{"agent":"user=eve"}',
  ];
  expect(texts.map((text) => cellOf(rowOf(text), 'user'))).toEqual([['ann'], ['bob'], ['cy'], []]);
});

it('lists the fields of the rows before the others of the scope', () => {
  const fields = withNames(summarizeFields([rowOf('{"b":1}')]), ['a', 'b', 'label']);
  expect(fields.map(({ name }) => name)).toEqual(['b', 'a', '.label']);
});

it('does not let a label imitate a column that the log fills', () => {
  expect(['writer', 'Time (UTC)', '\u202eretirW', 'event-type'].map(titleOf)).toEqual([
    'writer (field)',
    'Time (UTC) (field)',
    '\\u202eretirW',
    'event-type',
  ]);
});

it('shows standard events by display name, and otherwise by identifier', () => {
  const targets = [{ id: 'd1', name: 'Plan' }, { id: 'd2' }];
  const named = rowOf(JSON.stringify({ action: 'moved', actor: { id: 'u1', name: 'Ann' }, targets }));
  const labelled = rowOf('', 'actor.id:u1', 'action:moved', 'targets.id:d1');
  const cells = (row: LoggedEvent) => defaultColumns([row]).map((column) => cellOf(row, column));
  expect(cells(named)).toEqual([['Ann'], ['moved'], ['Plan', 'd2']]);
  expect(cells(labelled)).toEqual([['u1'], ['moved'], ['d1']]);
});
