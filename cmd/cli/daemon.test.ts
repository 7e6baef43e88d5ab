import { closeSync, openSync } from 'node:fs';
import { lossyDestination } from './daemon.ts';

it('drops log lines that cannot be written', () => {
  const readOnly = openSync(process.execPath, 'r');
  try {
    const destination = lossyDestination(readOnly);
    for (const line of ['one\n', 'two\n']) expect(() => destination.write(line)).not.toThrow();
  } finally {
    closeSync(readOnly);
  }
});
