import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseTrust } from '../../src/core/verify/trust.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { advisedCommand } from './advised-command.ts';
import { readTrust, trustOption } from './trust-flag.ts';

it('reports a file that a shell redirection has emptied', () => {
  expect(() => readTrust('/dev/null')).toThrow('/dev/null is empty');
});

it('reads the same trust from a path, a vkey and the text of a file', () =>
  withTempDir(async (directory) => {
    const vkey = 'ex.org/a+5d54d7a6+AcmvMcjIO9Oi9kMdWZLjzz3NwQP4aZTHzOOGHHhT+nF4';
    const text = `# Our log\nlog ${vkey}\nquorum none\n`;
    const path = join(directory, 'log trust.txt');
    await writeFile(path, text);
    for (const given of [path, vkey, `${vkey}\n`, text, text.trimEnd()])
      expect(readTrust(given).log.publicKey).toEqual(parseTrust(vkey).log.publicKey);
    await writeFile(path, text.trimEnd());
    expect(() => readTrust(path)).toThrow('no newline');
  }));

it('does not repeat a private key that was given as text', () => {
  expect(() => readTrust('-----BEGIN PRIVATE KEY----- secret')).toThrow(
    /^--trust: the text is a PEM key or certificate, not a vkey$/,
  );
});

it('advises the variable for the text of a trust file, which does not fit on one line', () => {
  const advice = advisedCommand(['search'], { trust: trustOption }, { trust: 'log KEY\nquorum none' });
  expect(advice).toBe('  qed search --trust "$QED_TRUST"');
});
