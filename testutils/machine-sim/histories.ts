// Every history that a node has had, and what each key has signed. An entry is identified by the
// root of the history that ends with it.
import { parseCheckpoint } from '../../src/core/crypto/checkpoint.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { parseNote } from '../../src/core/crypto/note.ts';
import { type Node } from '../../src/server/runtime/node.ts';

/** The entries of a log, in order. */
export type History = readonly string[];

export interface Signature {
  readonly history: History;
  /** The name of the machine that signed. */
  readonly machine: string;
}

/** Two signatures of one key, neither of which extends the other. */
export interface Fork {
  readonly earlier: Signature;
  readonly later: Signature;
  /** The first version in which they differ. */
  readonly version: number;
}

export class Histories {
  readonly #byRoot = new Map<string, History>();
  readonly #signed = new Map<string, Signature[]>();
  readonly forks: Fork[] = [];

  /** Reads the node's history, so that its checkpoints can be resolved. */
  read({ reader }: Node): History {
    const history: string[] = [];
    for (let version = 0; version <= (reader.version ?? -1); version++) {
      history.push(encodeHex(reader.snapshot(version).historyDigest));
      this.#byRoot.set(history[version]!, [...history]);
    }
    return history;
  }

  of(checkpoint: string): History {
    const { size, root } = parseCheckpoint(parseNote(checkpoint).text);
    const history = size === 0 ? [] : this.#byRoot.get(encodeHex(root));
    if (!history) throw new Error(`no node has had the history of this checkpoint: ${checkpoint}`);
    return history;
  }

  /** Records a checkpoint that has left a machine. */
  record(checkpoint: string, machine: string): void {
    const { name, id } = parseNote(checkpoint).signatures[0]!;
    const key = `${name}+${id}`;
    const later = { history: this.of(checkpoint), machine };
    const signatures = this.#signed.get(key) ?? [];
    if (signatures.some(({ history }) => history.at(-1) === later.history.at(-1))) return;
    for (const earlier of signatures) {
      const version = later.history.findIndex((entry, at) => entry !== (earlier.history[at] ?? entry));
      if (version >= 0) this.forks.push({ earlier, later, version });
    }
    this.#signed.set(key, [...signatures, later]);
  }
}
