// Looks up an exact event, document, digest or version, and shows the verified result.
import { useState } from 'preact/hooks';
import { omitUndefined } from '../../core/base/options.ts';
import { type Membership, type MembershipQuery } from '../../client/membership.ts';
import { type EventFound } from '../../client/list.ts';
import { decodeDecimal, decodeHex, encodeHex } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, portableHash } from '../../core/crypto/hash.ts';
import { QedError } from '../../core/base/errors.ts';
import { checkLookupPayload } from '../../core/protocol/tenant.ts';
import { withIndexNote } from '../../core/verify/index-reliance.ts';
import { Content } from '../shared/content.tsx';
import { useQuery } from '../shared/hooks.tsx';
import { Checks, Note, saveAs, ErrorNotice, Tabs, fieldOf, onSubmit } from '../shared/components.tsx';
import { INCOMPLETE } from '../shared/format.ts';
import { type ReadClient } from '../../client/client.ts';
import { describeLogged } from '../shared/time.ts';

const HINTS = {
  Event: 'The exact text, such as: alice pays bob 10',
  Document: 'Only its digest leaves this browser',
  Digest: 'SHA-256 of the event, 64 hex digits',
  Version: 'A non-negative integer',
};
type Kind = keyof typeof HINTS;

interface Props {
  readonly client: ReadClient;
  readonly tenant: string | undefined;
}

interface Request {
  readonly kind: Kind;
  readonly input?: string | File | undefined;
}

export function LookUp(props: Props) {
  const scope = props.tenant ?? props.client.tenant;
  // A result does not name its input, so any change of the input discards it.
  const [request, setRequest] = useState<Request>({ kind: 'Event' });
  const { kind } = request;
  const { value, error } = useQuery(() => lookUp(props, request), [request], { retries: false });
  return (
    <section class="look-up">
      <h1>Exact lookup</h1>
      <p class="quiet">
        Proves whether one event, byte for byte, is in{' '}
        <bdi>{scope === undefined ? 'the default tenant' : `tenant ${scope}`}</bdi>. To find events by actor
        or action, use <a href="#/">Events</a>.
      </p>
      <Tabs
        label="What to look up"
        names={Object.keys(HINTS) as Kind[]}
        chosen={kind}
        onChange={(next) => setRequest({ kind: next })}
      />
      <form
        key={kind}
        class="ask"
        onSubmit={onSubmit((form) => setRequest({ kind, input: fieldOf(form, 'text') }))}
      >
        {kind === 'Document' ? (
          <input
            type="file"
            aria-label="Document to look up"
            title={HINTS[kind]}
            onChange={({ currentTarget }) => setRequest({ kind, input: currentTarget.files?.[0] })}
          />
        ) : (
          <>
            <input
              name="text"
              aria-label={kind}
              placeholder={HINTS[kind]}
              autoComplete="off"
              spellcheck={false}
              onInput={() => setRequest({ kind })}
            />
            <button type="submit" class="primary">
              Look up
            </button>
          </>
        )}
      </form>
      <div aria-live="polite">{error ? <ErrorNotice error={error} /> : value}</div>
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

async function queryOf(kind: Kind, input: string | File): Promise<MembershipQuery> {
  if (typeof input !== 'string') return { eventDigest: await digestOf(input) };
  if (kind === 'Event') return input;
  const eventDigest = decodeHex(input.trim().toLowerCase(), DIGEST_BYTES);
  if (eventDigest) return { eventDigest, orBlinded: true };
  throw new QedError('digest-malformed', 'a digest must be 64 hex digits');
}

async function lookUp({ client, tenant }: Props, { kind, input }: Request) {
  if (input === undefined) return null;
  if (kind === 'Version' && typeof input === 'string')
    return (
      <EventResult
        event={await client.event(decodeDecimal(input.trim()) ?? NaN, omitUndefined({ tenant }))}
      />
    );
  const found = await client.membership(await queryOf(kind, input), {
    tenant: tenant ?? client.tenant ?? null,
  });
  return <MembershipResult found={found} saved={await found.save()} tenant={tenant ?? client.tenant} />;
}

function EventResult({ event }: { readonly event: EventFound }) {
  const { verified, verdict, version, time } = event;
  return (
    <Note tone={verified ? 'good' : 'warn'} title={verified ? describeLogged(version, time) : INCOMPLETE}>
      <pre class="whole" tabIndex={0}>
        <Content event={event} chars={Infinity} />
      </pre>
      <details open={!verified}>
        <summary>What was checked</summary>
        <Checks verdict={verdict} />
      </details>
    </Note>
  );
}

function MembershipResult({
  found,
  saved,
  tenant,
}: Pick<Props, 'tenant'> & { readonly found: Membership; readonly saved: string }) {
  const { verified, verdict, exists, version, proof, eventDigest } = found;
  if (verdict.status === 'partial')
    return (
      <Note tone="plain" title="This event is not in the log, if the tenant key is right">
        <Checks verdict={verdict} />
      </Note>
    );
  if (!verified)
    return (
      <Note tone="warn" title={INCOMPLETE}>
        <Checks verdict={verdict} />
      </Note>
    );
  const title = exists ? describeLogged(version!, proof.entry!.time) : 'This event is not in the log';
  return (
    <Note tone={exists ? 'good' : 'plain'} title={title}>
      <p>
        {withIndexNote(
          exists ? 'It has been in the log ever since' : 'Other tenants were not searched',
          verdict,
        )}
        .
      </p>
      <details>
        <summary>What was checked</summary>
        <Checks verdict={verdict} />
      </details>
      <button
        type="button"
        onClick={() => saveAs(`${encodeHex(eventDigest).slice(0, 8)}.qed.json`, saved, tenant)}
      >
        Save the proof
      </button>
    </Note>
  );
}
