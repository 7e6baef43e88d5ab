// Obtains the credentials that sign an upload. In a list, those of the process sign only requests
// to STS, whose address is the operator's setting.
import { randomUUID } from 'node:crypto';
import { once, setMaxListeners } from 'node:events';
import type { AwsIdentity } from '../../../server/archive/store/s3-credentials.ts';
import { signedHeaders, type Credentials } from '../../../server/archive/store/s3-request.ts';
import { childrenOf, parseRoot, textOf } from '../../../server/archive/store/s3-xml.ts';
import { withTimeout } from '../../../core/base/clock.ts';
import { reasonOf } from '../../../core/base/errors.ts';
import { logThrottled, type Logger } from '../../../core/base/logger.ts';
import { encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { createOutbound } from '../../../server/http-toolkit/outbound.ts';
import { type Refusal } from '../schedule.ts';
import { type Access, type Role } from './settings.ts';
import { errorCodeIn } from './upload.ts';

/** Every role allows a session of an hour. */
const SESSION_SECONDS = 3_600;
const RENEW_MS = 50 * 60_000;
/** A session that a bucket refuses may be revoked, so it is renewed at this age. */
const RENEW_REFUSED_MS = 60_000;
/** How long a refusal answers for all entries of a role, which protects the quota of STS. */
const REFUSAL_MS = { customer: 15_000, provider: 1_000 };
/** The errors of STS that an entry or a customer's account can cause. */
const CUSTOMER_CODES = ['AccessDenied', 'ValidationError', 'RegionDisabledException'];

export type Grant = { readonly credentials: Credentials } | { readonly refusal: Refusal };

/** One attempt to assume a role, which all its entries share from the start. */
interface Session {
  readonly grant: Promise<Grant>;
  readonly since: number;
  usableMs: number;
}

export class CredentialSource {
  readonly #timeoutMs: number;
  readonly #logger: Logger;
  readonly #sts = createOutbound();
  readonly #sessions = new Map<string, Session>();
  readonly #closing = new AbortController();
  #identity: AwsIdentity | undefined;

  constructor(timeoutMs: number, logger: Logger) {
    this.#timeoutMs = timeoutMs;
    this.#logger = logger;
    setMaxListeners(0, this.#closing.signal);
  }

  /** Never rejects. The cause of the provider's own fault goes only to the process log. */
  async get(access: Access, signal: AbortSignal): Promise<Grant> {
    if (access.kind === 'keys') return { credentials: access.credentials };
    return this.#obtain(signal, async () =>
      access.kind === 'role' ? this.#session(access).grant : this.#own(),
    );
  }

  /** Notes that an upload with this access has been refused. */
  refused(access: Access): void {
    const session = access.kind === 'role' && this.#sessions.get(keyOf(access));
    if (session) session.usableMs = Math.min(session.usableMs, RENEW_REFUSED_MS);
  }

  close(): Promise<void> {
    this.#closing.abort();
    return this.#sts.close();
  }

  /** Limits the time of `work`, and turns its errors into a refusal. */
  async #obtain(signal: AbortSignal, work: (timeout: AbortSignal) => Promise<Grant>): Promise<Grant> {
    try {
      return await withTimeout(this.#timeoutMs, signal, (timeout) =>
        Promise.race([
          // The AWS SDK's lookup of credentials takes no signal.
          once(timeout, 'abort').then(() => Promise.reject(new Error('timed out'))),
          work(timeout),
        ]),
      );
    } catch (error) {
      if (!signal.aborted)
        logThrottled(this.#logger, 'error', `cannot obtain AWS credentials: ${reasonOf(error)}`);
      return { refusal: { kind: 'provider', message: 'The provider cannot obtain AWS credentials' } };
    }
  }

  async #own(): Promise<Omit<AwsIdentity, 'credentials'> & { readonly credentials: Credentials }> {
    if (!this.#identity) {
      // Most processes never need the AWS SDK.
      const { resolveIdentity } = await import('../../../server/archive/store/s3-credentials.ts');
      const resolved = await resolveIdentity('the feed');
      this.#identity ??= resolved;
    }
    const credentials = await this.#identity.credentials();
    if (!credentials)
      throw new Error(
        'the process has none. Give it a role, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
      );
    return { ...this.#identity, credentials };
  }

  #session(role: Role): Session {
    const now = Date.now();
    const isUsable = ({ since, usableMs }: Session) => now < since + usableMs;
    const cached = this.#sessions.get(keyOf(role));
    if (cached && isUsable(cached)) return cached;
    for (const [key, session] of this.#sessions) if (!isUsable(session)) this.#sessions.delete(key);

    // No entry's signal ends the requests, because other entries may wait for them.
    const pending = this.#obtain(this.#closing.signal, (timeout) => this.#assumeChecked(role, timeout));
    const session: Session = {
      since: now,
      usableMs: RENEW_MS,
      grant: pending.then((grant) => {
        if ('refusal' in grant)
          session.usableMs =
            Date.now() - now + REFUSAL_MS[grant.refusal.kind === 'provider' ? 'provider' : 'customer'];
        return grant;
      }),
    };
    this.#sessions.set(keyOf(role), session);
    return session;
  }

  async #assumeChecked(role: Role, signal: AbortSignal): Promise<Grant> {
    const credentials = await this.#assume(role.arn, role.externalId, signal);
    if (typeof credentials === 'string')
      return refuse(
        `The role cannot be assumed (${credentials}). Check its ARN, and the principal and the external ID in its trust policy`,
      );
    // Any customer could name a role that accepts no external ID, or a wrong one.
    for (const other of [undefined, randomUUID()])
      if ((await this.#assume(role.arn, other, signal)) !== 'AccessDenied')
        return refuse('The role does not require its external ID. Add that condition to its trust policy');
    return { credentials };
  }

  /** Returns the role's credentials, or one of `CUSTOMER_CODES`. Throws for any other response. */
  async #assume(
    arn: string,
    externalId: string | undefined,
    signal: AbortSignal,
  ): Promise<Credentials | string> {
    const { region, stsUrl: url, credentials } = await this.#own();
    const form = new URLSearchParams({
      Action: 'AssumeRole',
      Version: '2011-06-15',
      RoleArn: arn,
      RoleSessionName: 'qed-feed',
      DurationSeconds: String(SESSION_SECONDS),
      ...(externalId !== undefined && { ExternalId: externalId }),
    });
    const body = encodeUtf8(form.toString());
    const headers = { 'content-type': 'application/x-www-form-urlencoded' };
    const signed = await signedHeaders(
      { service: 'sts', region, method: 'POST', url, headers, body },
      credentials,
    );
    const { status, bytes } = await this.#sts.transport('POST', url, signed, body, signal);
    const assumed = status === 200 && credentialsIn(bytes);
    if (assumed) return assumed;
    const code = errorCodeIn(bytes) ?? 'no credentials';
    if (CUSTOMER_CODES.includes(code)) return code;
    throw new Error(`STS at ${new URL(url).host} returned ${status} (${code})`);
  }
}

/** The external ID is part of the key, so that no tenant gets the session of another. */
const keyOf = ({ arn, externalId }: Role): string => `${arn} ${externalId}`;

const refuse = (message: string): Grant => ({ refusal: { kind: 'permanent', message } });

function credentialsIn(response: Uint8Array): Credentials | undefined {
  const [result] = childrenOf(parseRoot(response), 'AssumeRoleResult');
  const [fields] = childrenOf(result, 'Credentials');
  const accessKeyId = textOf(fields, 'AccessKeyId');
  const secretAccessKey = textOf(fields, 'SecretAccessKey');
  const sessionToken = textOf(fields, 'SessionToken');
  return accessKeyId && secretAccessKey && sessionToken
    ? { accessKeyId, secretAccessKey, sessionToken }
    : undefined;
}
