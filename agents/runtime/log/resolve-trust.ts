// Resolves the vkey that an agent trusts. In order of precedence: the configured vkey, the one
// pinned in the agent's state, the first from a QED URL, the first from a --join member. The last
// two are trust on first use: the key is pinned in the state and a warning is logged.
import { isSameKey, parseVkey, formatVkey, LOG_KEY, type Verifier } from '../../../src/crypto/vkey.ts';
import { decodeUtf8, encodeUtf8 } from '../../../src/crypto/encoding.ts';
import { QedError } from '../../../src/base/errors.ts';
import { type Store } from '../../../src/storage/store.ts';

export type TrustSource = 'given' | 'pinned' | 'first seen at a QED URL' | 'first heard from a joined member';

export interface TrustedLog {
  readonly verifier: Verifier;
  readonly vkey: string;
  readonly how: TrustSource;
}

export interface TrustResolver {
  readonly log: TrustedLog | undefined;
  /** Resolves when the log is known. */
  readonly known: Promise<TrustedLog>;
  /** Records an advertised vkey. Returns true if it is the key of the log. */
  readonly observe: (vkey: string, how: TrustSource) => boolean;
}

export interface TrustResolverOptions {
  readonly store: Store;
  readonly given: Verifier | undefined;
  /** Called when the log has become known. */
  readonly onLearned: (log: TrustedLog) => void;
}

const PINNED = Uint8Array.of(0x70); // p

export async function openTrustResolver({
  store,
  given,
  onLearned,
}: TrustResolverOptions): Promise<TrustResolver> {
  const pin = (vkey: string): Promise<void> =>
    store.write([{ type: 'put', key: PINNED, value: encodeUtf8(vkey) }]);
  const bytes = store.get(PINNED);
  const pinned = bytes && decodeUtf8(bytes);
  if (pinned !== undefined && given && !isSameKey(given, parseVkey(pinned))) {
    throw new QedError(
      'node-mismatch',
      `the agent's state belongs to the log ${pinned}, not ${formatVkey(given)}`,
      { hint: 'Use another --state directory, or pass the original vkey.' },
    );
  }
  let log: TrustedLog | undefined;
  let resolveKnown: (log: TrustedLog) => void = () => undefined;
  const known = new Promise<TrustedLog>((resolve) => (resolveKnown = resolve));

  function settle(verifier: Verifier, how: TrustSource): TrustedLog {
    log = { verifier, vkey: formatVkey(verifier), how };
    resolveKnown(log);
    return log;
  }

  if (given) settle(given, 'given');
  else if (pinned !== undefined) settle(parseVkey(pinned), 'pinned');
  if (given && pinned === undefined) await pin(formatVkey(given));

  return {
    get log() {
      return log;
    },
    known,
    observe(vkey, how) {
      const verifier = readLogKey(vkey);
      if (log === undefined) {
        if (verifier === undefined) return false;
        onLearned(settle(verifier, how));
        void pin(vkey).catch(() => undefined);
      }
      return verifier !== undefined && isSameKey(log!.verifier, verifier);
    },
  };
}

function readLogKey(vkey: string): Verifier | undefined {
  try {
    const verifier = parseVkey(vkey);
    return verifier.type === LOG_KEY ? verifier : undefined;
  } catch {
    return undefined;
  }
}
