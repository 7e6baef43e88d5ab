// The sink interface and its command-line syntax. A sink receives snapshots in journal order,
// possibly with duplicates after a crash, and stores them durably.
import { QedError } from '../../src/core/base/errors.ts';
import { splitAddress } from '../../src/server/gossip/address.ts';
import { type SnapshotLine } from '../runtime/snapshots/snapshot-index.ts';

export interface Sink {
  /** The name as written on the command line. */
  readonly name: string;
  /**
   * Resolves when all entries are stored durably. `previous` is the version before the first of
   * them.
   */
  readonly send: (
    entries: readonly SnapshotLine[],
    previous: number | null,
    signal: AbortSignal,
  ) => Promise<void>;
  /** Checks that the sink still works. `last` is the last delivered snapshot, if there is one. */
  readonly probe: (last: readonly SnapshotLine[], signal: AbortSignal) => Promise<void>;
  readonly close: () => Promise<void>;
}

export type SinkName =
  | { readonly kind: 'file' | 'sqlite'; readonly path: string }
  | { readonly kind: 'ws'; readonly host: string | undefined; readonly port: number };

/** `file:PATH`, `sqlite:PATH`, or `ws:ADDR`. */
export function parseSinkName(text: string): SinkName {
  const match = /^(file|sqlite|ws):(.+)$/.exec(text);
  const [, kind, rest = ''] = match ?? [];
  if (kind === 'file' || kind === 'sqlite') return { kind, path: rest };
  if (kind === 'ws') return { kind, ...splitAddress(rest.replace(/^\/\//, ''), '--sink ws') };
  throw new QedError('option-malformed', `${JSON.stringify(text.slice(0, 80))} is not a sink`, {
    hint: 'A sink is file:PATH, sqlite:PATH or ws:ADDR, such as ws::6001.',
  });
}

/** Wraps a disk error in a `QedError`. */
export function sinkError(name: string, cause: unknown): QedError {
  if (cause instanceof QedError) return cause;
  const text = cause instanceof Error ? cause.message : String(cause);
  if (/ENOSPC|EDQUOT|disk is full/i.test(text)) {
    return new QedError('store-full', `${name}: the disk is full`, {
      hint: 'Free disk space; delivery resumes automatically.',
      cause,
    });
  }
  return new QedError('store-failed', `cannot write ${name}: ${text}`, { cause });
}
