// Fits the connection limits into the process's limit on open files. Each connection takes a file
// descriptor, so clients could otherwise leave none for the log's own files.
import { readFileSync } from 'node:fs';
import { type Logger } from './logger.ts';

/**
 * The open files that a node needs: twice the connections that all listeners of a node accept
 * together.
 */
const OPEN_FILES_NEEDED = 16_384;
/**
 * The lowest connection limit, which is enough for the peers of a cluster, or for probes and
 * operators.
 */
const CONNECTIONS_MIN = 64;

/** Scales down a listener's limit, if the process may open fewer than `OPEN_FILES_NEEDED` files. */
export function affordableConnections(wanted: number, openFiles = openFilesMax()): number {
  const share = Math.floor((wanted * openFiles) / OPEN_FILES_NEEDED);
  return Math.min(wanted, Math.max(CONNECTIONS_MIN, share));
}

export function reportOpenFiles(logger: Pick<Logger, 'warn'>, openFiles = openFilesMax()): void {
  if (openFiles >= OPEN_FILES_NEEDED) return;
  logger.warn(
    {},
    `this process may open only ${openFiles} files, so it accepts fewer connections; ` +
      `raise the hard limit to ${OPEN_FILES_NEEDED}, with ulimit -n or LimitNOFILE`,
  );
}

/**
 * The soft limit on open files, which Node raises to the hard limit at startup. Known only on
 * Linux.
 */
export function openFilesMax(): number {
  try {
    const limits = readFileSync('/proc/self/limits', 'utf8');
    return Number(/^Max open files +(\d+)/m.exec(limits)?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}
