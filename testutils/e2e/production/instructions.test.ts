// "Run qed in production" stays short enough to be read and followed.
import { blocksOf, PAGE } from './instructions.ts';

describe('the page for production', () => {
  it('leads to the viewer in at most five commands', () => {
    const commands = blocksOf(PAGE).flatMap((block) => block.replaceAll('\\\n', '').split(/\n|&&/));
    expect(commands.slice(0, 5)).toContainEqual(expect.stringContaining('--link'));
  });
});
