// Trust settings: the public key and the limits of in-browser verification.
import { useState } from 'preact/hooks';
import { type QedError } from '../../core/base/errors.ts';
import { formatVkey } from '../../core/crypto/vkey.ts';
import { type LogConnection } from './connect.tsx';
import { asQedError } from '../shared/hooks.tsx';
import { fieldOf, ErrorNotice, onSubmit } from '../shared/components.tsx';
import { parseTrustInput, type PinnedKey } from '../shared/trust.ts';
import { formatInstant } from '../shared/time.ts';

interface Props {
  readonly log: LogConnection;
  /** Receives the key to pin. Undefined forgets the pinned key and the stored snapshot. */
  readonly onChoice: (pinnedKey: PinnedKey | undefined) => void;
}

export function TrustPage({ log, onChoice }: Props) {
  const { pinnedKey, trust } = log;
  const vkey = formatVkey(trust.log);
  const [error, setError] = useState<QedError>();

  function take(text: string): void {
    try {
      onChoice({ text: parseTrustInput(text), by: 'person', since: Date.now() });
      setError(undefined);
    } catch (caught) {
      setError(asQedError(caught));
    }
  }

  return (
    <>
      <section>
        <h1>What you can trust here</h1>
        <p>
          This page verifies every signature and proof in your browser. However, the page itself is served by
          the node that it verifies. <strong>A malicious node could serve a modified page.</strong>
        </p>
        <p>
          Use it for browsing. For anything important, verify with an independently obtained client and a
          public key from the operator:
        </p>
        <pre>
          qed client membership --event "…" --endpoint {location.origin} --trust "{vkey}"
        </pre>
        <p>
          A proof that you save here can be checked on any machine, without this node:{' '}
          <code>qed verify FILE --trust …</code>
        </p>
      </section>
      <section>
        <h2>Public key</h2>
        <code>{vkey}</code>
        <p>
          {pinnedKey.by === 'person'
            ? `You entered this public key at ${formatInstant(pinnedKey.since)}.`
            : `The node reported this public key at your first visit, ${formatInstant(pinnedKey.since)}. Compare it with the one that its operator publishes.`}
          {trust.policy !== undefined &&
            ' Every snapshot also requires the witness quorum of your trust file.'}
        </p>
        <form onSubmit={onSubmit((form) => take(fieldOf(form, 'key')))}>
          <label>
            A different public key, or a trust file
            <textarea
              name="key"
              rows={3}
              required
              spellcheck={false}
              placeholder="example.org/log+1f2e3d4c+AR…"
            />
          </label>
          <div class="ask">
            <button type="submit" class="primary">
              Trust only this
            </button>
            <input
              type="file"
              aria-label="Public key or trust file"
              onChange={({ currentTarget: { files } }) => void files?.[0]?.text().then(take)}
            />
          </div>
        </form>
        {error && <ErrorNotice error={error} />}
        <p class="quiet">
          This browser stores the public key and the latest verified snapshot to detect rollbacks.{' '}
          <button type="button" class="link" onClick={() => onChoice(undefined)}>
            Forget both
          </button>
        </p>
      </section>
    </>
  );
}
