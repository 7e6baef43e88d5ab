// Looks up an exact event, document, digest or version, and shows the verified result.
import { useRef, useState } from 'preact/hooks';
import { type Membership, type MembershipQuery } from '../../client/proof-requests.ts';
import { type EventFound } from '../../client/list.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { decodeDecimal, decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, portableHash } from '../../crypto/hash.ts';
import { QedError } from '../../base/errors.ts';
import { checkLookupPayload } from '../../protocol/tenant.ts';
import { type LogConnection } from './connect.ts';
import { Content } from './content.tsx';
import { asQedError } from './hooks.tsx';
import { Checks, Note, saveAs, ErrorNotice } from './components.tsx';
import { describeMembership, formatNumber, formatOnDate, INCOMPLETE } from './format.ts';

const KINDS = {
  event: { title: 'Event', hint: 'The exact text, such as: alice pays bob 10' },
  file: { title: 'Document', hint: 'Only its digest leaves this browser' },
  digest: { title: 'Digest', hint: 'SHA-256 of the event, 64 hex digits' },
  version: { title: 'Version', hint: 'A non-negative integer' },
} as const;
type Kind = keyof typeof KINDS;

type Tenant = string | undefined;

type LookupResult =
  | { readonly kind: 'membership'; readonly found: Membership; readonly event?: LoggedEvent | undefined }
  | { readonly kind: 'event'; readonly event: EventFound };

interface LookupState {
  readonly result?: LookupResult;
  readonly error?: QedError;
  readonly isBusy?: boolean;
}

export function LookUp({
  log,
  tenant,
}: {
  readonly log: LogConnection;
  readonly tenant: string | undefined;
}) {
  const scope = tenant ?? log.client.tenant;
  const [kind, setKind] = useState<Kind>('event');
  const [text, setText] = useState('');
  const [{ result, error, isBusy = false }, setState] = useState<LookupState>({});
  const generation = useRef(0);

  /** A result does not name its input, so any change of the input discards it, even if pending. */
  function reset(): number {
    setState({});
    return ++generation.current;
  }

  async function find(runQuery: () => Promise<LookupResult>): Promise<void> {
    const own = reset();
    setState({ isBusy: true });
    const next = await runQuery().then(
      (found) => ({ result: found }),
      (caught: unknown) => ({ error: asQedError(caught) }),
    );
    if (own === generation.current) setState(next);
  }

  function edit(nextKind: Kind, nextText: string): void {
    setKind(nextKind);
    setText(nextText);
    reset();
  }

  return (
    <section class="look-up">
      <h1>Exact lookup</h1>
      <p class="quiet">
        Proves whether one event, byte for byte, is in{' '}
        <bdi>{scope === undefined ? 'the default tenant' : `tenant ${scope}`}</bdi>. To find events by actor
        or action, use <a href="#/">Events</a>.
      </p>
      <form
        onSubmit={(submitted) => {
          submitted.preventDefault();
          void find(() => lookUp(log, tenant, kind, text));
        }}
      >
        <div class="choice" role="group" aria-label="What to look up">
          {Object.entries(KINDS).map(([name, { title }]) => (
            <button
              key={name}
              type="button"
              aria-pressed={name === kind}
              onClick={() => edit(name as Kind, '')}
            >
              {title}
            </button>
          ))}
        </div>
        <div class="ask">
          {kind === 'file' ? (
            <input
              type="file"
              aria-label="Document to look up"
              onChange={({ currentTarget: { files } }) => {
                const file = files?.[0];
                if (file)
                  void find(async () => membershipOf(log, tenant, { eventDigest: await digestOf(file) }));
                else reset();
              }}
            />
          ) : (
            <>
              <input
                name="text"
                aria-label={KINDS[kind].title}
                value={text}
                placeholder={KINDS[kind].hint}
                inputMode={kind === 'version' ? 'numeric' : 'text'}
                autoComplete="off"
                spellcheck={false}
                required={kind !== 'event'}
                onInput={({ currentTarget }) => edit(kind, currentTarget.value)}
              />
              <button type="submit" class="primary" disabled={isBusy}>
                Look up
              </button>
            </>
          )}
        </div>
      </form>
      <div aria-live="polite">
        {error && <ErrorNotice error={error} />}
        {result?.kind === 'membership' && (
          <MembershipResult {...result} onError={(caught) => setState({ error: asQedError(caught) })} />
        )}
        {result?.kind === 'event' && <EventResult event={result.event} />}
      </div>
    </section>
  );
}

async function digestOf(file: Blob): Promise<Uint8Array> {
  const bytes = await file.arrayBuffer();
  checkLookupPayload(new Uint8Array(bytes));
  // Web Crypto is available only in secure contexts (HTTPS or localhost).
  if (!isSecureContext) return portableHash.digest(new Uint8Array(bytes));
  return new Uint8Array(await crypto.subtle.digest('SHA-256', bytes));
}

async function lookUp(log: LogConnection, tenant: Tenant, kind: Kind, text: string): Promise<LookupResult> {
  if (kind === 'version') return atVersion(log, tenant, text.trim());
  if (kind !== 'digest') return membershipOf(log, tenant, text);
  const digest = decodeHex(text.trim().toLowerCase(), DIGEST_BYTES);
  if (digest) return membershipOf(log, tenant, { eventDigest: digest, orBlinded: true });
  throw new QedError('digest-malformed', 'a digest must be 64 hex digits');
}

async function membershipOf(
  { client }: LogConnection,
  tenant: Tenant,
  query: MembershipQuery,
): Promise<LookupResult> {
  return { kind: 'membership', found: await client.membership(query, { tenant }) };
}

async function atVersion({ client }: LogConnection, tenant: Tenant, text: string): Promise<LookupResult> {
  const version = decodeDecimal(text);
  if (version === undefined)
    throw new QedError('version-malformed', 'a version must be a non-negative integer');
  const { snapshot } = await client.snapshot();
  if (version > snapshot.version) {
    throw new QedError('version-unknown', `the newest version is ${snapshot.version}`);
  }
  const event = await client.event(version, { tenant });
  // A named tenant's digest is already blinded. A membership query would blind it again.
  if (!event.verified || (tenant ?? client.tenant) !== undefined) return { kind: 'event', event };
  return {
    kind: 'membership',
    found: await client.membership({ eventDigest: event.eventDigest }),
    event,
  };
}

function EventResult({ event }: { readonly event: EventFound }) {
  const title = `Logged at version ${formatNumber(event.version)} ${formatOnDate(event.time, Date.now())}`;
  return (
    <Note tone={event.verified ? 'good' : 'warn'} title={event.verified ? title : INCOMPLETE}>
      <p class="whole">
        <Content event={event} isWhole />
      </p>
      <Checks verdict={event.verdict} />
    </Note>
  );
}

function MembershipResult({
  found,
  event,
  onError,
}: {
  readonly found: Membership;
  readonly event?: LoggedEvent | undefined;
  readonly onError: (caught: unknown) => void;
}) {
  if (!found.verified)
    return (
      <Note tone="warn" title={INCOMPLETE}>
        <Checks verdict={found.verdict} />
      </Note>
    );
  const now = Date.now();
  const { proof, eventDigest, version } = found;
  const { isPresent, title, detail } = describeMembership({ ...found, time: proof.entry?.time ?? null }, now);
  const isRepeated = event !== undefined && event.version !== version;
  const about =
    event === undefined || event.payload === 'present'
      ? detail
      : 'Its digest has stayed in the log ever since.';
  const save = (): void => {
    found.save().then((text) => saveAs(`${encodeHex(eventDigest).slice(0, 8)}.qed.json`, text), onError);
  };
  return (
    <Note
      tone={isPresent ? 'good' : 'plain'}
      title={
        isRepeated
          ? `Logged again at version ${formatNumber(event.version)} ${formatOnDate(event.time, now)}`
          : title
      }
    >
      {event && (
        <p class="whole">
          <Content event={event} isWhole />
        </p>
      )}
      <p>
        {isRepeated && version !== null
          ? `It was in the log before, since version ${formatNumber(version)}.`
          : about}
      </p>
      {!isPresent && <p>Other tenants were not searched.</p>}
      <Checks verdict={found.verdict} />
      <p>
        Digest: <code class="long">{encodeHex(eventDigest)}</code>
      </p>
      <p>
        <button type="button" onClick={save}>
          Save the proof
        </button>
      </p>
    </Note>
  );
}
