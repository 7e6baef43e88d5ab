// Choosing a tenant. Tenants need no registration, so any name is valid, even a misspelled one.
import { useId, useState } from 'preact/hooks';
import { type LabelReader } from '../../client/find.ts';
import { fieldOf, Note, onSubmit } from '../shared/components.tsx';
import { useQuery } from '../shared/hooks.tsx';
import { linkTo, useAdmin } from './context.tsx';
import { Untrusted } from './page.tsx';

export const describeTenant = (name: string | null | undefined): string =>
  name ? `tenant ${name}` : 'all tenants';

/** The number of a tenant's events, and when the latest was logged. */
export async function readActivity(client: LabelReader, tenant: string) {
  const found = client.findByLabel([], { tenant, limit: 1, digestsOnly: true });
  let latest: number | undefined;
  for await (const { time } of found) latest = time;
  return { count: found.count ?? 0, latest, verdict: found.verdict };
}

/** The form field `tenant`, with suggestions. */
export function TenantField({ initial = '' }: { readonly initial?: string | undefined }) {
  const { client } = useAdmin();
  const [text, setText] = useState(initial);
  const { latest: names = [] } = useQuery(() => client.suggestTenants(text), [text]);
  const list = useId();
  return (
    <>
      <label>
        Tenant
        <input
          name="tenant"
          list={list}
          value={text}
          placeholder="All tenants"
          autoComplete="off"
          spellcheck={false}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      <datalist id={list}>
        {names.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
    </>
  );
}

/**
 * Switches the tenant. Leaving the field applies its text too, so that no action affects another
 * tenant than the one shown.
 */
export function TenantSwitch({ page }: { readonly page: string }) {
  const { client, tenant, isBound } = useAdmin();
  const { value: activity } = useQuery(
    async () => (tenant === undefined || isBound ? undefined : readActivity(client, tenant)),
    [tenant],
  );
  if (isBound) return null;
  const select = (form: HTMLFormElement) =>
    location.assign(linkTo(page, fieldOf(form, 'tenant').trim() || undefined));
  return (
    <>
      <form
        class="tenant-switch"
        onSubmit={onSubmit(select)}
        onChange={({ currentTarget }) => select(currentTarget)}
      >
        <TenantField initial={tenant} />
      </form>
      {activity?.count === 0 && (
        <Note tone="warn" title={<Untrusted text={`Tenant ${tenant} has no events`} />}>
          <p>Check the spelling, unless it is a new tenant.</p>
        </Note>
      )}
    </>
  );
}
