import { startOptions } from '../start/flags.ts';
import { restoreCommand } from './restore.ts';

it('restores to the directory that qed start uses by default', () => {
  expect(restoreCommand.options.path.default).toBe(startOptions.path.default);
});
