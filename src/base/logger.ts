// The process log.
import type { BaseLogger } from 'pino';
import { type QedError } from './errors.ts';
import { fieldOf } from './json.ts';

export type Logger = Pick<BaseLogger, 'debug' | 'info' | 'warn' | 'error'>;

const REPEAT_MS = 60_000;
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

export function withHint({ message, hint }: Pick<QedError, 'message' | 'hint'>): string {
  return hint === undefined ? message : `${message}. ${hint}`;
}
