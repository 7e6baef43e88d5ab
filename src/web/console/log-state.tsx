// The latest snapshot, its cosigners and the source of the trusted key.
import { QedError } from '../../core/base/errors.ts';
import { type SnapshotFound } from '../../client/proof-requests.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { ErrorNotice } from '../shared/components.tsx';
import { type LogConnection } from './connect.tsx';
import { formatCount, formatAgo } from '../shared/format.ts';
import { useNow, useQuery } from '../shared/hooks.tsx';
import { loadAlgorithms } from '../../core/crypto/policy.ts';
import { readPublished, type CosignatureStatus } from './cosignatures.ts';

const COSIGNED_EVERY = 5_000;

/** A cosignature counts only if its checkpoint is in the history that this page has verified. */
async function fetchCosignatures(log: LogConnection): Promise<readonly CosignatureStatus[]> {
  const headers = log.apiKey === undefined ? {} : { 'api-key': log.apiKey };
  const response = await fetch('checkpoint', { headers, signal: AbortSignal.timeout(COSIGNED_EVERY) });
  await loadAlgorithms(log.trust.policy);
  const { size, root, vouching } = readPublished(await response.text(), log.trust);
  const { snapshot } = await log.client.snapshot(size - 1);
  if (snapshot.version !== size - 1) return [];
  if (equalBytes(snapshot.historyDigest, root)) return vouching;
  throw new QedError('consistency-mismatch', `the log signed two histories for version ${size - 1}`);
}

export function LogState({ log, newest }: { readonly log: LogConnection; readonly newest: SnapshotFound }) {
  const now = useNow();
  const { version, time } = newest.snapshot;
  const { latest, error } = useQuery(() => fetchCosignatures(log), [log, Math.floor(now / COSIGNED_EVERY)]);
  return (
    <>
      <p>
        The log has {formatCount(version + 1, 'entry', 'entries')}; the newest was logged{' '}
        {formatAgo(time, now)}.{' '}
        {log.pinnedKey.by === 'person'
          ? 'You entered its public key.'
          : 'Its public key was pinned at your first visit.'}{' '}
        This page comes from the node that it verifies: see <a href="#/trust">the limits of these checks</a>.
      </p>
      {error?.code === 'consistency-mismatch' && <ErrorNotice error={error} />}
      <ul class="checks">
        {latest?.slice(0, 5).map(({ name, time: cosigned, isChecked }) => (
          <li key={name} class={isChecked ? 'good' : 'plain'}>
            Cosigned by {name} {formatAgo(cosigned, now)}
            {!isChecked && ', not verified (not in your policy)'}
          </li>
        ))}
      </ul>
    </>
  );
}
