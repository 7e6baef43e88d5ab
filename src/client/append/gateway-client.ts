// Queues standard audit events at a gateway, which delivers them and verifies their receipts.
import { hasCode, QedError, reasonOf } from '../../core/base/errors.ts';
import { fieldsOf } from '../../core/base/json.ts';
import { rejectUnknownOptions, SCOPE, type OptionNames } from '../../core/base/options.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { formatPayload } from '../../core/protocol/proofs/listed-entry.ts';
import { auditPayload, type AuditEvent } from '../audit-event.ts';
import { INTERACTIVE_TIMEOUT_MS, openSession, type ClientOptions } from '../client.ts';
import { bytesOf, IDEMPOTENCY_KEY_BYTES, post, type Session } from '../session.ts';
import { deadline, tenantName } from '../../core/verify/live/session.ts';

export interface GatewayClientOptions extends Pick<
  ClientOptions,
  'tenant' | 'timeoutMs' | 'fetch' | 'transport'
> {
  /** The URL of one gateway. Another gateway would not recognise a retry. */
  readonly endpoint: string;
  /** The API key that the gateway was started with. */
  readonly apiKey?: string | undefined;
}

/** A gateway's statement that the event is on its disk. It is not a receipt, and proves nothing. */
export interface Queued {
  readonly queued: true;
  /** The number that identifies the gateway. Null until the gateway has one. */
  readonly range: number | null;
  /** The event's position in the gateway's spool, not in the log. */
  readonly offset: number;
}

export interface GatewayClient {
  /**
   * Queues a standard audit event. Resolves when it is on the gateway's disk, which is no proof
   * that it is logged. Each call queues a new event.
   */
  readonly record: (event: AuditEvent) => Promise<Queued>;
}

export const GATEWAY_CLIENT_OPTIONS: OptionNames<GatewayClientOptions> = {
  endpoint: true,
  apiKey: true,
  tenant: SCOPE,
  timeoutMs: true,
  fetch: true,
  transport: true,
};

/**
 * Creates a client that queues events at a gateway, even while the log is unavailable. The gateway
 * delivers them, and verifies their receipts.
 *
 * @example
 * const gateway = createGatewayClient({ endpoint: 'http://127.0.0.1:9000' });
 * await gateway.record({ tenant: 'acme', action: 'user.login', actor: { id: 'usr_81' } });
 */
export function createGatewayClient(options: GatewayClientOptions): GatewayClient {
  rejectUnknownOptions('createGatewayClient', options, GATEWAY_CLIENT_OPTIONS);
  const { endpoint, timeoutMs = INTERACTIVE_TIMEOUT_MS, ...others } = options;
  const session = openSession({
    ...others,
    endpoints: [endpoint],
    timeoutMs,
    trust: 'none',
    discover: false,
  });
  return {
    async record(event, unsupported?: object) {
      // A gateway cannot compare two salted events, so it cannot honour a caller's idempotency key.
      rejectUnknownOptions('record at a gateway', unsupported, {});
      const { range, offset } = fieldsOf(await send(session, event));
      if (typeof offset === 'number' && (range === null || typeof range === 'number'))
        return { queued: true, range, offset };
      throw new QedError('outcome-unknown', `${endpoint} accepted the event, but is not a gateway`, {
        hint: 'If it is a node, the event is logged. Use createClient for nodes, which verifies the receipt.',
      });
    },
  };
}

async function send(session: Session, event: AuditEvent): Promise<unknown> {
  const payload = formatPayload(bytesOf(auditPayload(event, session.now())));
  if ('tenant' in event) rejectUnknownOptions('record', { tenant: event.tenant }, { tenant: SCOPE });
  const { tenant = session.tenant } = event;
  const body = encodeUtf8(JSON.stringify({ ...payload, tenant: tenantName(tenant) }));
  const request = post('/events', 'application/json', body, session.random(IDEMPOTENCY_KEY_BYTES));
  try {
    return await session.caller.callJson(
      { ...request, isSmall: true, isForGateway: true },
      deadline(session),
    );
  } catch (cause) {
    if (!hasCode(cause, 'outcome-unknown')) throw cause;
    throw new QedError('outcome-unknown', reasonOf(cause), {
      cause,
      hint: 'The event may be queued. Once the gateway has delivered its spool, search for it before you record it again.',
    });
  }
}
