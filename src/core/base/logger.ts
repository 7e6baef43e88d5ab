// The process log.
import type { BaseLogger } from 'pino';
import { type QedError } from './errors.ts';
import { fieldOf } from './json.ts';

export type Logger = Pick<BaseLogger, 'debug' | 'info' | 'warn' | 'error'>;

const REPEAT_MS = 60_000;
const PROGRESS_MS = 10_000;
const MESSAGES_MAX = 100;
const recent = new WeakMap<Logger, Map<string, number>>();

/**
 * Demotes repetitions of a message and error code within a minute to the debug level, so that
 * retries and unauthenticated clients cannot flood the log.
 */
export function logThrottled(logger: Logger, level: keyof Logger, message: string, err?: unknown): void {
  const loggedAt = recent.get(logger) ?? new Map<string, number>();
  const key = `${message} ${String(fieldOf(err, 'code'))}`;
  const isRepeated = performance.now() - (loggedAt.get(key) ?? -Infinity) < REPEAT_MS;
  if (loggedAt.size >= MESSAGES_MAX) loggedAt.clear();
  if (!isRepeated) recent.set(logger, loggedAt.set(key, performance.now()));
  logger[isRepeated ? 'debug' : level](err === undefined ? {} : { err }, message);
}

/** How far work on the events of a log has come. Each step counts from zero. */
export interface EventProgress {
  readonly step: 'fetched' | 'verified';
  readonly events: number;
  readonly of: number;
}

/** Logs the progress of work that begins now: every ten seconds, and in between as debug lines. */
export function progressLog(logger: Logger): (progress: EventProgress) => void {
  let shownAt = performance.now();
  return ({ step, events, of }) => {
    const isDue = performance.now() - shownAt >= PROGRESS_MS;
    if (isDue) shownAt = performance.now();
    logger[isDue ? 'info' : 'debug'](`${step} ${events} of ${of} events`);
  };
}

export function withHint({ message, hint }: Pick<QedError, 'message' | 'hint'>): string {
  return hint === undefined ? message : `${message}. ${hint}`;
}
