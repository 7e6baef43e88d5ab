// How commands show events: a line for each, as text or as JSON.
import { encodeBase64, encodeHex } from '../../src/core/crypto/encoding.ts';
import { policyTenantId, type LoggedEvent } from '../../src/core/verify/logged-event.ts';
import { lacksLabels } from '../../src/core/protocol/proofs/payloads.ts';
import { KIND, kindName } from '../../src/core/protocol/entry-kinds.ts';

export { counted } from '../../src/client/counted.ts';

export function eventLine(event: LoggedEvent): string {
  return `${new Date(event.time).toISOString()}  ${String(event.version).padStart(8)}  ${visible(attributesOf(event))}${contentOf(event)}`;
}

/** Printed before the payload, and quoted, so that a writer cannot imitate them. */
function attributesOf(event: LoggedEvent): string {
  const { kind, labels = [], tenant, writer } = event;
  const tenantId = policyTenantId(event);
  const parts = kind === KIND.client ? labels.map(quoted) : [`qed:${kindName(kind) ?? kind}`];
  if (lacksLabels(event)) parts.push('(label names missing)');
  if (tenant !== undefined) parts.push(`tenant=${quoted(tenant)}`);
  else if (tenantId !== undefined) parts.push(`tenantId=${tenantId}`);
  if (writer !== undefined && writer !== '') parts.push(`writer=${writer}`);
  if (parts.length > 0) return `[${parts.join(' ')}]  `;
  // The dash keeps a payload in brackets out of their place.
  return /^[^!-~]*\[/.test(event.text ?? '') ? '-  ' : '';
}

const quoted = (text: string): string => (/^[\w.:/@-]+$/.test(text) ? text : JSON.stringify(text));

/** The payload on one line, or why it is absent. */
export function contentOf({ text, payload, payloadStatus, erasure, eventDigest }: LoggedEvent): string {
  if (text !== undefined) return visible(text);
  if (payload !== undefined) return `base64 ${encodeBase64(payload)}`;
  const digest = `digest ${encodeHex(eventDigest)}`;
  if (erasure) return `(erased at version ${erasure.version}: ${visible(erasure.reason)}) ${digest}`;
  return payloadStatus === 'not-stored' ? digest : `(${payloadStatus}) ${digest}`;
}

/**
 * Characters that move the cursor, end the line or change text direction. Escaped so that a payload
 * cannot spoof other output lines.
 */
const CONTROL = /[\p{Control}\u2028\u2029\u202a-\u202e\u2066-\u2069]/gu;

export function visible(text: string): string {
  return text.replace(CONTROL, (one) =>
    one === '\n' ? '\\n' : `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
