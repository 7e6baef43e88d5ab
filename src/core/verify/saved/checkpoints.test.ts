import { Readable } from 'node:stream';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { CheckpointReader } from './checkpoints.ts';

it('does not take a file for a checkpoint once it is longer than any note', async () => {
  const start = ['example.org/log\n', '1\n', `${'A'.repeat(43)}=\n`, '\n'];
  const notes = new CheckpointReader().notesOf(Readable.from([...start, `${'x'.repeat(NOTE_BYTES_MAX)}\n`]));
  await expect(notes.next()).rejects.toMatchObject({ kind: 'caller' });
});
