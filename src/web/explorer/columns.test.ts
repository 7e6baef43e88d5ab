import { type LoggedEvent } from '../../verify/logged-event.ts';
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { cellOf, defaultColumns, fieldColumns, titleOf, UNNAMED } from './columns.ts';

const rowOf = (text: string, ...labels: string[]) =>
  ({ text, event: encodeUtf8(text), labels: labels as readonly string[] }) as LoggedEvent;

it('chooses the actor first, then the most frequent labels', () => {
  const rows = [rowOf('', 'rare:1', 'ip:1', 'date:2025-01'), rowOf('', 'ip:2', 'actor:a')];
  expect(defaultColumns(rows)).toEqual(['actor', 'ip', 'rare']);
});

it('reads labels and fields, and never mistakes one for the other', () => {
  const row = rowOf('{"a/b":[{"id":9007199254740993},{"id":"x"}]}', 'arn:aws:s3', 'plain', '/a~1b/*/id:fake');
  expect(fieldColumns([row, rowOf('text')])).toEqual(['/a~1b/*/id']);
  expect(cellOf(row, '/a~1b/*/id')).toEqual([{ text: '9007199254740993' }, { text: 'x' }]);
  expect(cellOf(row, 'arn')).toEqual([{ label: 'arn:aws:s3', text: 'aws:s3' }]);
  expect(cellOf(row, UNNAMED).map(({ text }) => text)).toEqual(['plain', '/a~1b/*/id:fake']);
  expect(cellOf(rowOf('{"a":1} trailing'), '/a')).toEqual([]);
});

it('does not let a label imitate a column that the log fills', () => {
  expect(['writer', 'Time (UTC)', '\u202eretirW', 'event-type', UNNAMED].map(titleOf)).toEqual([
    'writer (label)',
    'Time (UTC) (label)',
    '\\u202eretirW',
    'event-type',
    'labels',
  ]);
});
