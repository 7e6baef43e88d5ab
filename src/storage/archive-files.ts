// The archive storage interface, implemented for directories, object stores and read-only HTTP.
// files.suite.ts is the conformance suite.
//
// Path segments contain only letters, digits, dots, dashes and underscores, so no backend needs
// escaping.
import { assert, QedError } from '../base/errors.ts';

export interface File {
  readonly bytes: Uint8Array;
  /** Changes whenever the content changes, like an ETag. */
  readonly tag: string;
}

export interface Files {
  /** For messages: a path or a URL. */
  readonly name: string;
  /** Undefined if the file does not exist. */
  readonly get: (path: string) => Promise<File | undefined>;
  readonly close: () => Promise<void>;
}

/** Write precondition: the file must not exist, or must have this tag. */
export type Condition = 'new' | { readonly tag: string };

export interface WritableFiles extends Files {
  /**
   * Writes atomically. Returns false, changing nothing, if the precondition fails. New tiles and
   * chunks are durable before any other write, which is durable when it returns.
   */
  readonly put: (path: string, bytes: Uint8Array, condition: Condition) => Promise<boolean>;
  /**
   * The files under a prefix, which ends with a slash, except dotfiles. Other programs may have
   * added some whose names are not valid paths.
   */
  readonly list: (prefix: string) => AsyncIterable<string>;
  /** Succeeds if the file does not exist. */
  readonly remove: (path: string) => Promise<void>;
  /** Removes temporary files at least a day old. Resolves with their count. */
  readonly removeTemporary: (now: number) => Promise<number>;
}

/** Maximum file size. Exceeds any payload chunk. */
export const FILE_BYTES_MAX = 512 * 1024 * 1024;

const PATH = /^[A-Za-z0-9_][A-Za-z0-9._-]*(?:\/[A-Za-z0-9_][A-Za-z0-9._-]*)*$/;

/** Every backend validates paths with this. */
export function checkPath(path: string): void {
  assert(PATH.test(path), `invalid archive path ${JSON.stringify(path)}`);
}

const REPLACE = 'Use another node or copy. To repair an archive, run qed archive repair.';

export function corruptFile({ name }: Pick<Files, 'name'>, path: string, reason: string): QedError {
  return new QedError('archive-damaged', `${path} of ${name} is corrupt: ${reason}`, { hint: REPLACE });
}

export function missingFile({ name }: Pick<Files, 'name'>, path: string): QedError {
  if (path === 'checkpoint')
    return new QedError('not-found', `there is no archive at ${name}: it has no checkpoint`, {
      hint: 'Check the location. If its manifest was lost, use qed archive repair or qed archive restore --replay.',
    });
  return new QedError('archive-damaged', `${path} of ${name} is missing`, { hint: REPLACE });
}
