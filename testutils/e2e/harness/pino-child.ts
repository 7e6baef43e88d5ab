// A program that logs numbered lines with pino, for tests that kill it or the log. It is also the
// transport that it uses, which pino loads into a thread of its own.
//
// Arguments: transport options as JSON, the first line number, and optionally a label. Logs until
// SIGTERM, then prints the line count and exits.
import { isMainThread } from 'node:worker_threads';
import pino from 'pino';

export { default } from '../../../src/pino/index.ts';

function logNumbers(target: string, options: unknown, first: number, label?: string): void {
  const logger = pino({}, pino.transport({ target, options: options as object }));
  let number = first;
  let ticks = 0;
  const timer = setInterval(() => {
    // Slows down, so that a busy machine can still deliver the backlog before the close timeout.
    if (number >= first + 1_000 && ++ticks % 50 !== 0) return;
    for (const end = number + 5; number < end; number++)
      logger.info({ number, labels: [label ?? `digit:${number % 10}`] }, 'counted');
  }, 2);
  process.once('SIGTERM', () => {
    clearInterval(timer);
    console.log(`there are ${number} lines`);
  });
}

const [, path, options, first, label] = process.argv;
if (isMainThread) logNumbers(path!, JSON.parse(options!), Number(first), label);
