// Finds the JSON log lines that a test file prints. In a passing run, they look like failures.
import fs from 'node:fs';
import process from 'node:process';

let firstLine;

function inspect(text) {
  if (typeof text === 'string' && text.startsWith('{"level":')) firstLine ??= text;
}

// The library logs to the stream, and the commands log to its descriptor.
const { write } = process.stderr;
process.stderr.write = function inspected(text, ...rest) {
  inspect(text);
  return write.call(this, text, ...rest);
};
const { writeSync } = fs;
fs.writeSync = (descriptor, ...rest) => {
  if (descriptor === 2) inspect(rest[0]);
  return writeSync(descriptor, ...rest);
};

/** Returns a function that reports the first log line since this call, if there is one. */
export function watchLogLines() {
  firstLine = undefined;
  return () =>
    firstLine && `The test file printed a log line. Capture it, or pass a silent logger:\n${firstLine}`;
}
