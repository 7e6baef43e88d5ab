// Reads --lifetime and --minimum-age, for qed retention set and qed start.
import { parseDuration } from '../../src/core/base/duration.ts';
import { usage } from '../cli/flags.ts';

export function readDurations(flags: Readonly<Record<'lifetime' | 'minimum-age', string | undefined>>) {
  return {
    lifetimeMs: readDuration(flags.lifetime, '--lifetime', 'forever'),
    minimumAgeMs: readDuration(flags['minimum-age'], '--minimum-age', '0'),
  };
}

/** Only the word `zero` yields 0, which a lifetime uses for "never expires". */
function readDuration(text: string | undefined, flag: string, zero: string): number | undefined {
  if (text === undefined) return undefined;
  if (text === zero) return 0;
  const ms = parseDuration(text);
  if (ms !== undefined) return ms;
  throw usage(`${flag}: ${JSON.stringify(text)} is not a duration`, {
    hint: `Example: 365d, 12h, 30m, 90s or ${zero}.`,
  });
}
