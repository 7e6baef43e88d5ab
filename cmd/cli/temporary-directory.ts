// A private directory that is removed when the command ends.
import { type ProcessContext } from './process-context.ts';

export async function temporaryDirectory(context: ProcessContext): Promise<string> {
  const { createTemporaryDirectory } = await import('../../src/server/storage/temporary-directory.ts');
  const { path, remove } = await createTemporaryDirectory();
  context.defer(remove);
  return path;
}
