import { closeSync, openSync } from 'node:fs';
import { escapeLogLine, lossyDestination } from './daemon.ts';

it('drops log lines that cannot be written', () => {
  const readOnly = openSync(process.execPath, 'r');
  try {
    const destination = lossyDestination(readOnly);
    for (const line of ['one\n', 'two\n']) expect(() => destination.write(line)).not.toThrow();
  } finally {
    closeSync(readOnly);
  }
});

it('escapes control characters in log lines, also in those that are parsed for display', () => {
  const line = JSON.stringify('\u009b\u001b \\u');
  expect(escapeLogLine(line, false)).toBe(String.raw`"\u009b\u001b \\u"`);
  expect(JSON.parse(escapeLogLine(line, true))).toBe(String.raw`\u009b\u001b \u`);
});
