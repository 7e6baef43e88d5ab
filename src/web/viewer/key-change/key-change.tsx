// Tells a returning reader that the viewer's link has a new key, until the reader confirms it.
import { useState } from 'preact/hooks';
import { openSession, type ClientOptions } from '../../../client/client.ts';
import { formatLocal } from '../../shared/time.ts';
import { Facts, KeepEvidenceLink, Note } from '../../shared/components.tsx';
import { BASE, storage, type Findings } from '../../shared/this-node.tsx';
import { continuesVisits } from './continuity.ts';
import { useQuery } from '../../shared/hooks.tsx';
import { acceptViewerKey, type EarlierVisit } from '../../shared/trust.ts';
import { t } from '../../shared/texts/texts.ts';

/** How long a node can put off the warning by not answering. The check is then repeated. */
const PROOF_TIMEOUT_MS = 5_000;

/** Whether the log continues what the browser saw under earlier keys. */
type Continuity = 'checking' | 'proven' | 'unproven';

export function useContinuity(
  options: ClientOptions | undefined,
  visits: readonly EarlierVisit[],
  { evidence }: Findings,
): Continuity {
  const { value, error } = useQuery(async () => {
    if (!options || visits.length === 0) return false;
    return continuesVisits(openSession({ ...options, timeoutMs: PROOF_TIMEOUT_MS }), visits);
  }, []);
  // After a fork, the proof may be about another history than the one on the page.
  if (error || evidence || value === false) return 'unproven';
  return value ? 'proven' : 'checking';
}

interface KeyChangeProps {
  readonly vkey: string;
  readonly visits: readonly EarlierVisit[];
  readonly continuity: Continuity;
}

export function KeyChange({ vkey, visits, continuity }: KeyChangeProps) {
  const [isConfirmed, setConfirmed] = useState(false);
  const last = visits.at(-1);
  if (!last || isConfirmed) return null;
  function confirm(): void {
    acceptViewerKey(storage, BASE, vkey);
    setConfirmed(true);
  }
  const earlier = visits.map((visit) => <div key={visit.vkey}>{visit.vkey}</div>);
  const keys = (
    <>
      <Facts facts={{ [t('Earlier public key')]: earlier, [t('New public key')]: vkey }} />
      <button type="button" onClick={confirm}>
        {t('My provider has confirmed the new public key')}
      </button>
    </>
  );
  if (continuity === 'unproven')
    return (
      <Note tone="warn" title={t("The log's public key has changed")}>
        <p>
          {t(
            'This page cannot tell whether the events that you saw under the earlier key are still here. Ask your provider to confirm the new key in writing. Then choose Export, save the verifiable file, and compare it with an earlier export.',
          )}{' '}
          <KeepEvidenceLink />
        </p>
        <details>
          <summary>{t('Show both keys')}</summary>
          {keys}
        </details>
      </Note>
    );
  const continues =
    last.seenAt === undefined
      ? t('The log continues the history that this browser saw earlier.')
      : t('The log continues the history that this browser saw on {day}.', {
          day: formatLocal(last.seenAt, 'date', false),
        });
  return (
    <details class="key-change">
      <summary>
        {t("The log's public key has changed.")}{' '}
        {continuity === 'proven' ? continues : t('Comparing the log with your last visit…')}
      </summary>
      <p>
        {t('Ask your provider to confirm the new key in writing, and keep both keys with your exports.')}{' '}
        <KeepEvidenceLink />
      </p>
      {keys}
    </details>
  );
}
