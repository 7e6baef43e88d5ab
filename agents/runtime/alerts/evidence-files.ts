// Stores evidence in <state-dir>/evidence. Files are named by content, which deduplicates them.
//
// A tampering case stays open until an operator moves its file to `acknowledged`. The files are the
// only record, so cases survive restarts and acknowledging needs only write access.
import { appendFileSync, existsSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { makeDirectorySync } from '../../../src/core/base/make-directory.ts';
import { writeFileAtomicSync } from '../../../src/core/base/atomic-file.ts';
import { encodeHex, encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { type AlertInput, type AlertKind } from './alerts.ts';

export interface EvidenceFiles {
  readonly save: (alert: AlertInput) => string | undefined;
  /** Retries the tampering cases that could not be written. Never throws. */
  readonly flush: () => void;
  /** True for unacknowledged evidence of tampering while no case is open. */
  readonly opensCase: (alert: AlertInput) => boolean;
  readonly tampering: () => readonly string[];
}

const TAMPERING: AlertKind = 'tampering';

/** Without a directory, a case is open as long as the agent runs. */
export function openEvidence(statePath: string | undefined, writeFile = writeFileAtomicSync): EvidenceFiles {
  const directory = statePath === undefined ? undefined : join(statePath, 'evidence');
  const unwritten = new Map<string, AlertInput>();

  /** Names of the unacknowledged tampering cases. */
  function tampering(): readonly string[] {
    const written = directory !== undefined && existsSync(directory) ? readdirSync(directory) : [];
    const isOpen = (name: string): boolean => name.startsWith(`${TAMPERING}-`) && name.endsWith('.json');
    return [...new Set([...written.filter(isOpen), ...unwritten.keys()])];
  }

  /**
   * Returns the path of the file, or undefined if there is no directory. Throws if the disk fails.
   */
  function save(alert: AlertInput): string | undefined {
    const { kind, evidence } = alert;
    if (kind !== TAMPERING && evidence === undefined) return undefined;
    const { name, text } = fileOf(alert);
    if (kind === TAMPERING) unwritten.set(name, alert);
    if (directory === undefined) return undefined;
    const path = join(directory, name);
    const acknowledged = join(directory, 'acknowledged', name);
    const isAcknowledged = !existsSync(path) && existsSync(acknowledged);
    if (!isAcknowledged && !statSync(path, { throwIfNoEntry: false })?.size) {
      makeDirectorySync(directory);
      try {
        writeFile(path, text);
      } catch (error) {
        // A full disk usually has room for an empty file, which keeps the case open after a crash.
        if (kind === TAMPERING) appendFileSync(path, '', { mode: 0o600 });
        throw error;
      }
    }
    unwritten.delete(name);
    return isAcknowledged ? acknowledged : path;
  }

  return {
    save,
    flush: () => {
      if (directory === undefined) return;
      for (const alert of unwritten.values()) {
        try {
          save(alert);
        } catch {
          // The first failure was reported.
        }
      }
    },
    opensCase: (alert: AlertInput) => {
      if (alert.kind !== TAMPERING || tampering().length > 0) return false;
      return directory === undefined || !existsSync(join(directory, 'acknowledged', fileOf(alert).name));
    },
    tampering,
  };
}

function fileOf({ kind, subject, message, evidence }: AlertInput): { name: string; text: string } {
  const text = `${JSON.stringify(evidence ?? { message }, undefined, 2)}\n`;
  const name = `${kind}-${subject.replace(/[^A-Za-z0-9.-]+/g, '_').slice(0, 80)}-${digestOf(text)}.json`;
  return { name, text };
}

function digestOf(text: string): string {
  return encodeHex(nativeHash.digest(encodeUtf8(text)).subarray(0, 8));
}
