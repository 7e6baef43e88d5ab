// Reads a file that has checkpoints but no proof: a single checkpoint, or the output of a feed.
// Such a file states nothing by itself, and can only be compared with the log.
import { usage } from '../../base/errors.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { type Check } from '../checks.ts';
import { type Caveat } from '../caveats.ts';
import { isFeedLine, readFeedLine } from './feed-output.ts';
import { claimsProof, notAProof } from './format.ts';
import { type Statement } from './kind.ts';

export interface SavedCheckpoints {
  readonly kind: 'checkpoints';
  readonly count: number;
  /** The size of the largest one. */
  readonly size: number;
}

/**
 * True unless the file that starts with this line is to be verified as a proof. A receiver can put
 * the members of a payload first, so an event can imitate the start of a proof.
 */
export const hasOnlyCheckpoints = (first: string): boolean => isFeedLine(first) || !claimsProof(first);

/** Matches the first line of a checkpoint, which is an origin. */
const ORIGIN_LINE = /^[^\s{]+\r?\n$/;

export class CheckpointReader {
  #lineCount = 0;
  /** The text so far, if the file is a single checkpoint. */
  #note: string | undefined;
  #hasCheckpoint = false;
  #lastVersion = -1;
  #unreadableLine: number | undefined;

  /** Yields the unverified notes in a file. Throws if it has none. */
  async *notesOf(lines: AsyncIterable<string>): AsyncGenerator<string, void> {
    for await (const line of lines) {
      if (++this.#lineCount === 1 && ORIGIN_LINE.test(line)) this.#note = '';
      if (this.#note === undefined) yield* this.#readEvents(line);
      // The signature is checked after this conversion, so it cannot hide a change.
      else this.#note += line.replace(/\r?\n?$/, '\n');
      if ((this.#note ?? '').length > NOTE_BYTES_MAX) throw notAProof();
    }
    if (this.#note !== undefined && START_OF_CHECKPOINT.test(this.#note)) yield `${this.#note.trimEnd()}\n`;
    else if (!this.#hasCheckpoint)
      throw usage('the file has no checkpoint to compare', {
        hint: 'Use an export, a saved proof, a checkpoint, or whole events of a feed, including those with a checkpoint field.',
      });
  }

  #readEvents(line: string): readonly string[] {
    const records = readFeedLine(line);
    // A last line without its end may still be being written.
    if (!records && line.trim() !== '' && line.endsWith('\n')) this.#unreadableLine ??= this.#lineCount;
    for (const { version = -1 } of records ?? []) this.#lastVersion = Math.max(this.#lastVersion, version);
    const notes = (records ?? []).flatMap(({ checkpoint }) => checkpoint ?? []);
    this.#hasCheckpoint ||= notes.length > 0;
    return notes;
  }

  /** What the file states, once its notes have been checked. */
  statement(content: SavedCheckpoints, checks: readonly Check[]): Statement<SavedCheckpoints> {
    const line = this.#unreadableLine;
    const message = `line ${line} is not JSON, and may have had a checkpoint`;
    const caveats: Caveat[] = ['event-inclusion'];
    if (this.#lastVersion >= content.size)
      caveats.push({ code: 'events-after-checkpoint', from: content.size });
    return {
      content,
      checks:
        line === undefined ? checks : [...checks, { name: 'comparison', status: 'incomplete', message }],
      caveats,
    };
  }
}

/** Matches the start of a checkpoint: an origin, a size and a root hash, each on its own line. */
export const START_OF_CHECKPOINT = /^\S+\r?\n\d+\r?\n[A-Za-z\d+/]{43}=\r?\n/;
