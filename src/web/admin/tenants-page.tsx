// Tenants: their activity and retention, their trails, and viewer links.
import { useState } from 'preact/hooks';
import { mapConcurrently } from '../../core/verify/live/map-concurrently.ts';
import { decideVerdict } from '../../core/base/verdict.ts';
import { readPolicies } from '../../client/admin/retention-policies.ts';
import { type Client } from '../../client/client.ts';
import { SUGGESTIONS_DEFAULT, SUGGESTIONS_MAX } from '../../client/suggestions.ts';
import { isTenantName } from '../../core/protocol/tenant.ts';
import { fieldOf, onSubmit } from '../shared/components.tsx';
import { Copyable } from '../console/copyable.tsx';
import { formatNumber } from '../shared/format.ts';
import { ActionDialog } from './action-dialog.tsx';
import { linkTo, useAdmin } from './context.tsx';
import { Heading, Table, Time, Untrusted, useLogged, Verified } from './page.tsx';
import { formatDuration } from './retention-page.tsx';
import { readActivity } from './tenant-field.tsx';

async function readTenant(client: Client, name: string) {
  const { count, latest, verdict } = await readActivity(client, name);
  const retention = await readPolicies(client, name, Date.now());
  return { name, count, latest, retention, checks: [...verdict.checks, ...retention.verdict.checks] };
}

/** The node suggests only the names that it has seen lately, so the text itself is tried too. */
async function readTenants(client: Client, text: string, limit: number | undefined) {
  const suggested = await client.suggestTenants(text, limit);
  const names = [...new Set([...suggested, text])]
    .filter(isTenantName)
    .sort((a, b) => a.localeCompare(b, undefined, { numeric: true }));
  const all = await mapConcurrently(names, (name) => readTenant(client, name));
  const tenants = all.filter(({ name, count }) => count > 0 || suggested.includes(name));
  if (tenants.length === 0) return null;
  return {
    tenants,
    mayHaveMore: suggested.length === (limit ?? SUGGESTIONS_DEFAULT),
    verdict: decideVerdict(
      ['label'],
      tenants.flatMap(({ checks }) => checks),
    ),
  };
}

export function TenantsPage() {
  const { client, apiKey } = useAdmin();
  const [text, setText] = useState('');
  const [limit, setLimit] = useState<number>();
  const showMore = () => setLimit(Math.min(SUGGESTIONS_MAX, 2 * (limit ?? SUGGESTIONS_DEFAULT)));
  const state = useLogged(() => readTenants(client, text, limit), [text, limit]);
  const [shared, setShared] = useState<string>();
  return (
    <>
      <Heading title="Tenants">
        Each customer has a separate audit trail. A tenant needs no registration: it exists from its first
        event.
      </Heading>
      <form
        class="ask find-tenant"
        role="search"
        onSubmit={onSubmit((form) => setText(fieldOf(form, 'text').trim()))}
      >
        <input name="text" aria-label="Name of a tenant" placeholder="Name of a tenant" autoComplete="off" />
        <button type="submit">Find</button>
      </form>
      <Verified state={state} subject="the figures of each listed tenant">
        {(found) => (
          <>
            <Table
              label="Tenants"
              rows={found?.tenants ?? []}
              whenEmpty={
                text === ''
                  ? 'No tenants yet. Record an event with a tenant to start its trail.'
                  : 'No tenant was found.'
              }
              columns={{
                Tenant: ({ name }) => (
                  <strong>
                    <Untrusted text={name} />
                  </strong>
                ),
                Events: ({ count }) => formatNumber(count),
                Latest: ({ latest }) =>
                  latest === undefined ? <span class="quiet">None yet</span> : <Time time={latest} />,
                Retention: ({ name, retention: { policy, heldBy } }) => (
                  <>
                    <a href={linkTo('retention', name)}>
                      {formatDuration(policy?.lifetimeMs ?? 0, 'Forever')}
                    </a>{' '}
                    {heldBy !== null && <span class="badge withheld">On hold</span>}
                  </>
                ),
              }}
              actions={({ name }) => (
                <>
                  <a href={`./${linkTo('', name)}`} aria-label={`Open trail of ${name}`}>
                    Open trail
                  </a>
                  {apiKey !== undefined && (
                    <button
                      type="button"
                      aria-label={`Viewer link for ${name}`}
                      onClick={() => setShared(name)}
                    >
                      Viewer link
                    </button>
                  )}
                </>
              )}
            />
            {found?.mayHaveMore && limit !== SUGGESTIONS_MAX && (
              <button type="button" onClick={showMore}>
                Show more
              </button>
            )}
            {found && (
              <p class="quiet">
                The node lists the tenants that it has seen lately. Find any other by its name.
                {apiKey === undefined && ' Viewer links need an API key with the read scope.'}
              </p>
            )}
          </>
        )}
      </Verified>
      {shared !== undefined && <LinkDialog tenant={shared} onClose={() => setShared(undefined)} />}
    </>
  );
}

function LinkDialog({ tenant, onClose }: { readonly tenant: string; readonly onClose: () => void }) {
  const { client } = useAdmin();
  return (
    <ActionDialog
      title={`Viewer link for ${tenant}`}
      action="Create link"
      run={(form) => client.createViewerToken({ tenant, ttlSeconds: Number(fieldOf(form, 'seconds')) })}
      renderResult={({ link, expiresAt }) => (
        <>
          <p>
            Anyone with this link can read the trail until <Time time={expiresAt} />.
          </p>
          <Copyable text={link} action="Copy the link" />
        </>
      )}
      onClose={onClose}
    >
      <p>The link shows this tenant's audit trail, and nothing else, without signing in.</p>
      <label>
        Valid for
        <select name="seconds">
          <option value={900}>15 minutes</option>
          <option value={3600}>1 hour</option>
        </select>
      </label>
    </ActionDialog>
  );
}
