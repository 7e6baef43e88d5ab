// Tracks node health. After a failed write the node rejects appends but still serves reads. After
// corruption, divergence or a disk rollback it rejects reads too. Both states last until restart,
// so the first error of each kind is retained and reported.
import { QedError } from '../base/errors.ts';

export interface Health {
  readonly isReady: boolean;
  /** The reason if it is not ready. */
  readonly error: QedError | undefined;
  /** True if the local state is intact and caught up, even if appends are unavailable. */
  readonly isStateUsable: boolean;
  /** A non-fatal condition that needs operator attention. */
  readonly warning?: string | undefined;
}

export interface HealthWatch {
  readonly status: () => Health;
  /** Throws if appends are disabled. */
  readonly checkWritable: () => void;
  /** Throws if reads are disabled. */
  readonly checkReadable: () => void;
  /** Throws if signing is disabled. */
  readonly checkSigning: () => void;
  /** Records a read error if it indicates corruption, and returns it. */
  readonly reportReadError: (error: unknown) => unknown;
  /** Disables reads and writes because of corruption. */
  readonly reportCorruption: (error: QedError) => void;
  readonly warn: (warning: string) => void;
  /** Stops all further writes after a failed one, whatever the error was. */
  readonly reportWriteFailure: (error: QedError) => void;
  /** Blocks adding and signing until the returned function is called. */
  readonly hold: (reason: QedError) => () => void;
}

/**
 * `lagError` reports an unfinished catch-up, and `unavailable` a transient condition that would
 * fail an append (readiness.ts).
 */
export function watchHealth(
  onFailure: (error: QedError) => void,
  lagError: () => QedError | undefined = () => undefined,
  unavailable: () => QedError | undefined = () => undefined,
): HealthWatch {
  let failedWrite: QedError | undefined;
  let corruption: QedError | undefined;
  let warning: string | undefined;
  let held: QedError | undefined;

  function reportCorruption(error: QedError): void {
    if (corruption) return;
    corruption = error;
    onFailure(error);
  }

  return {
    status() {
      const stateError = corruption ?? failedWrite ?? held ?? lagError();
      const error = stateError ?? unavailable();
      return { isReady: error === undefined, error, isStateUsable: stateError === undefined, warning };
    },
    checkWritable() {
      const error = corruption ?? failedWrite ?? held;
      if (error) throw error;
    },
    checkReadable() {
      if (corruption) throw corruption;
    },
    checkSigning() {
      const error = corruption ?? held;
      if (error) throw error;
    },
    reportReadError(error) {
      if (error instanceof QedError && isCorruption(error)) reportCorruption(error);
      return error;
    },
    reportCorruption,
    warn: (text) => void (warning ??= text),
    reportWriteFailure(error) {
      if (isCorruption(error)) reportCorruption(error);
      else if (!failedWrite) {
        failedWrite = error;
        onFailure(error);
      }
    },
    hold(reason) {
      held = reason;
      return () => (held = undefined);
    },
  };
}

function isCorruption({ code }: QedError): boolean {
  return code === 'store-corrupt' || code === 'diverged' || code === 'head-rollback';
}
