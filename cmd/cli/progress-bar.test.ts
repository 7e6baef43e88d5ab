import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { stripVTControlCharacters } from 'node:util';
import { type ProcessContext } from './process-context.ts';
import { withProgressBar } from './progress-bar.ts';

it('shows the time left only once a step has advanced, within 80 columns', async () => {
  const terminal = Object.assign(new PassThrough(), { isTTY: true, columns: 80 });
  const base: Partial<ProcessContext> = { isTerminal: true, defer() {}, out() {} };
  const context = withProgressBar(base as ProcessContext, terminal);
  async function shownAt(done: number, unit: string): Promise<string> {
    const written = once(terminal, 'readable');
    context.progress(done, 200_000_000, unit);
    await written;
    // Without a size, Node 26 reads only the first of the buffered chunks.
    return stripVTControlCharacters(String(terminal.read(terminal.readableLength)));
  }
  try {
    expect(await shownAt(0, 'events verified')).toMatch(/ 0% \| 0 of 200000000 events verified$/);
    expect(await shownAt(100_000_000, 'events verified')).toMatch(/ 50% .* events verified \| \d+s left$/);
    expect(await shownAt(5, 'events replayed')).toMatch(/ 0% \| 5 of 200000000 events replayed$/);
  } finally {
    context.out('done');
  }
});

it('passes on the verdict that colours a line', () => {
  const printed: unknown[] = [];
  const base: Partial<ProcessContext> = {
    isTerminal: true,
    defer() {},
    err: (...args) => void printed.push(args),
  };
  withProgressBar(base as ProcessContext, new PassThrough()).err('Verify: PARTIAL', 'partial');
  expect(printed).toEqual([['Verify: PARTIAL', 'partial']]);
});
