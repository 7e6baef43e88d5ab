// API keys: the list, derived from the verified log, and creating, rotating and revoking them.
import { useState } from 'preact/hooks';
import { fieldOf as jsonField, fieldsOf, itemsOf } from '../../core/base/json.ts';
import {
  keyCreation,
  keyRevocation,
  keyRotation,
  readApiKeys,
  type IssuedKey,
} from '../../client/admin/api-keys.ts';
import { applyChange, type ChangeResult } from '../../client/admin/submit.ts';
import { get } from '../../core/verify/live/caller.ts';
import { type CredentialChange } from '../../core/protocol/system-events/credential.ts';
import { mixesApplicationScope } from '../../core/protocol/api-key.ts';
import { SCOPES, type LoggedCredential, type Scope } from '../../core/protocol/system-events/log-view.ts';
import { fieldOf, Note } from '../shared/components.tsx';
import { Copyable } from '../console/copyable.tsx';
import { formatCount } from '../shared/format.ts';
import { formatInstant } from '../shared/time.ts';
import { ActionDialog, Confirmation } from './action-dialog.tsx';
import { useAdmin, type Admin } from './context.tsx';
import { Heading, History, Table, Time, Untrusted, useLogged, Verified } from './page.tsx';
import { describeTenant, TenantField } from './tenant-field.tsx';

const DAY_MS = 86_400_000;
const EXPIRY_DAYS = [1, 7, 30, 90, 365];
const SCOPE_TEXTS: Readonly<Record<Scope, string>> = {
  append: 'Record events',
  read: 'Search events, and create viewer links',
  erase: 'Erase events; choose read too',
  admin: 'Everything, in all tenants',
  application: 'Record, search, create viewer links and set lifetimes, for tenants that it names',
};
const STATUS_TEXTS = {
  active: 'Active',
  expired: 'Expired',
  suspended: 'Suspended',
  denied: 'Denied by this node',
  revoked: 'Revoked',
};

interface ApiKey extends LoggedCredential {
  readonly status: keyof typeof STATUS_TEXTS;
}

/** A node's deny list is not in the log, and only administrators may ask for it. */
async function readKeys({ client, caller, send }: Admin) {
  const logged = await readApiKeys(client, Date.now());
  const reported = caller.scopes.includes('admin')
    ? itemsOf(jsonField(await send(get('/keys')), 'keys'))
    : [];
  const denied = reported.map(fieldsOf).flatMap(({ name, status }) => (status === 'denied' ? [name] : []));
  const keys = logged.keys
    .map((key): ApiKey => (key.keyHash && denied.includes(key.name) ? { ...key, status: 'denied' } : key))
    .sort((a, b) => Number(!a.keyHash) - Number(!b.keyHash) || a.name.localeCompare(b.name));
  return { ...logged, keys };
}

export function KeysPage() {
  const admin = useAdmin();
  const state = useLogged(() => readKeys(admin));
  const [open, setOpen] = useState<{ action: 'Create' } | { action: 'Rotate' | 'Revoke'; key: ApiKey }>();
  const canChange = admin.caller.scopes.includes('admin');

  function close(nextKey?: string): void {
    setOpen(undefined);
    if (nextKey === undefined) state.reload();
    else admin.onApiKey(nextKey);
  }
  const actions = (key: ApiKey) =>
    key.status !== 'revoked' &&
    (['Rotate', 'Revoke'] as const).map((action) => (
      <button
        key={`${action} ${key.name}`}
        type="button"
        aria-label={`${action} ${key.name}`}
        onClick={() => setOpen({ action, key })}
      >
        {action}
      </button>
    ));
  return (
    <>
      <Heading title="API keys" scope="admin">
        Give each application its own API key. Those in a node's configuration are not listed here.
      </Heading>
      <Verified state={state} subject="the API keys and their history">
        {(found) => (
          <>
            {canChange && (
              <button type="button" class="primary" onClick={() => setOpen({ action: 'Create' })}>
                Create API key
              </button>
            )}
            {found?.keys.some(({ status }) => status === 'suspended') && (
              <Note tone="warn" title="A restore has suspended API keys">
                <p>
                  Revoke those that should not work. Then run <code>qed key confirm</code>.
                </p>
              </Note>
            )}
            <Table
              label="API keys"
              rows={found?.keys ?? []}
              whenEmpty="No API keys yet."
              actions={canChange ? actions : undefined}
              columns={{
                Name: ({ name }) => (
                  <>
                    <strong>{name}</strong> {name === admin.caller.name && <span class="badge">You</span>}
                  </>
                ),
                Scopes: ({ scopes }) => scopes.join(', '),
                Tenant: ({ tenant }) =>
                  tenant === null ? <span class="quiet">All tenants</span> : <Untrusted text={tenant} />,
                Status: ({ status }) => <span class={`key-status ${status}`}>{STATUS_TEXTS[status]}</span>,
                Expires: ({ expiresAt }) =>
                  expiresAt === undefined ? <span class="quiet">Never</span> : <Time time={expiresAt} />,
              }}
            />
            <History changes={found?.history ?? []} describe={describeChange} />
          </>
        )}
      </Verified>
      {open?.action === 'Create' && <CreateDialog onClose={close} />}
      {open?.action === 'Rotate' && <RotateDialog apiKey={open.key} onClose={close} />}
      {open?.action === 'Revoke' && <RevokeDialog apiKey={open.key} onClose={close} />}
    </>
  );
}

function describeChange({ action, name, scopes, tenant, expiresAt }: CredentialChange): string {
  const expiry = expiresAt === undefined ? '' : `, valid until ${formatInstant(expiresAt).slice(0, 10)}`;
  return {
    create: `Created ${name} (${scopes.join(', ')}) for ${describeTenant(tenant)}${expiry}`,
    rotate: `Rotated ${name}${expiry}`,
    revoke: `Revoked ${name}`,
    confirm: `Reactivated ${name ?? 'all suspended API keys'}`,
    'suspend-all': 'Suspended all API keys after a restore',
  }[action];
}

interface DialogProps {
  readonly apiKey: ApiKey;
  /** `nextKey` replaces the API key of this tab, if the change has ended its access. */
  readonly onClose: (nextKey?: string) => void;
}

function CreateDialog({ onClose }: Pick<DialogProps, 'onClose'>) {
  const admin = useAdmin();
  const isFirst = admin.caller.name === '';
  const [scopes, setScopes] = useState<readonly Scope[]>([isFirst ? 'admin' : 'append']);
  function toggle(scope: Scope): void {
    const chosen = SCOPES.filter((one) => scopes.includes(one) !== (one === scope));
    setScopes(mixesApplicationScope({ scopes: chosen }) ? [scope] : chosen);
  }
  function create(form: HTMLFormElement) {
    const tenant = fieldOf(form, 'tenant').trim() || undefined;
    return applyChange(
      admin,
      keyCreation({ name: fieldOf(form, 'name'), tenant, expiresAt: expiryOf(form) }, scopes),
    );
  }
  return (
    <ActionDialog
      title="Create an API key"
      action="Create"
      isReady={scopes.length > 0}
      run={create}
      renderResult={(result) => <Secret {...result} title="API key created" />}
      onClose={(result) => onClose(isFirst ? result?.response.key : undefined)}
    >
      {isFirst && (
        <p class="note warn">The first API key ends access without one, so it needs the admin scope.</p>
      )}
      <label>
        Name
        <input
          name="name"
          required
          pattern="[\w.\-]{1,64}"
          title="Up to 64 letters, digits, dots, hyphens and underscores"
          placeholder="Such as billing-service"
          spellcheck={false}
        />
      </label>
      <fieldset>
        <legend>Scopes</legend>
        {SCOPES.map((scope) => (
          <label key={scope} class="scope">
            <input type="checkbox" checked={scopes.includes(scope)} onChange={() => toggle(scope)} />
            <span>{scope}</span> <span class="quiet">{SCOPE_TEXTS[scope]}</span>
          </label>
        ))}
      </fieldset>
      {!scopes.includes('admin') && !scopes.includes('application') && <TenantField />}
      <ExpiryField without="Never" />
    </ActionDialog>
  );
}

function RotateDialog({ apiKey: { name, tenant, status }, onClose }: DialogProps) {
  const admin = useAdmin();
  const isOwn = name === admin.caller.name;
  return (
    <ActionDialog
      title={`Rotate ${name}`}
      action="Rotate"
      isDestructive
      run={(form) =>
        applyChange(admin, keyRotation({ name, tenant: tenant ?? undefined, expiresAt: expiryOf(form) }))
      }
      renderResult={(result) => <Secret {...result} title="API key rotated" />}
      onClose={(result) => onClose(isOwn ? result?.response.key : undefined)}
    >
      <p>
        You get a new secret. The old one and its viewer links stop working at once.{' '}
        {isOwn
          ? 'This tab will sign in with the new one.'
          : 'To avoid an interruption, create a second API key instead, and revoke this one later.'}
      </p>
      <ExpiryField without={status === 'expired' ? undefined : 'As before'} />
    </ActionDialog>
  );
}

function RevokeDialog({ apiKey: { name }, onClose }: DialogProps) {
  const admin = useAdmin();
  const isOwn = name === admin.caller.name;
  return (
    <ActionDialog
      title={`Revoke ${name}`}
      action="Revoke"
      isDestructive
      run={() => applyChange(admin, keyRevocation(name))}
      renderResult={(result) => <Confirmation {...result} title="API key revoked" />}
      onClose={(result) => onClose(isOwn && result ? '' : undefined)}
    >
      <p>
        This API key and its viewer links stop working at once. This cannot be undone, and the name cannot be
        used again.
      </p>
      {isOwn && (
        <p class="note warn">
          You are signed in with it. This page will lose its access, and cannot verify the revocation.
        </p>
      )}
    </ActionDialog>
  );
}

/** `without` names the choice that sends no expiry, if there is one. */
function ExpiryField({ without }: { readonly without: string | undefined }) {
  return (
    <label>
      Expires
      <select name="days">
        {without !== undefined && <option value="">{without}</option>}
        {EXPIRY_DAYS.map((days) => (
          <option key={days} value={days}>
            In {formatCount(days, 'day')}
          </option>
        ))}
      </select>
    </label>
  );
}

function expiryOf(form: HTMLFormElement): number | undefined {
  const days = fieldOf(form, 'days');
  return days === '' ? undefined : Date.now() + Number(days) * DAY_MS;
}

/**
 * Shows a new API key even if the change is unverified: after a rotation, it may be the only admin
 * key.
 */
function Secret(props: ChangeResult<IssuedKey> & { readonly title: string }) {
  return (
    <>
      <Confirmation {...props} />
      <p>
        <strong>Copy it now.</strong> It will not be shown again.
      </p>
      <Copyable text={props.response.key} action="Copy the API key" />
    </>
  );
}
