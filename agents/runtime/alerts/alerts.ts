// Operator alerts. Each is signed by the agent, deduplicated, and persisted until it is delivered
// to every receiver. If the disk fails, alerts wait in memory instead.
//
//   tampering     conflicting signatures by the signing key prove misbehaviour
//   inconsistent  components disagree, with no proof of which is at fault
//   stale         the log has stalled or serves an old snapshot
//   outage        a component does not respond
//   lag           a component responds but is behind
// An outage is never reported as tampering, nor tampering as an outage.
//
// The request body is { alert, note }. `note` is a signed note containing "qed alert v1", a newline
// and the alert as one line of JSON. `alert` is an unsigned copy for receivers that do not verify.
import { type KeyObject } from 'node:crypto';
import { trimTrailingSlashes } from '../../../src/core/base/address.ts';
import { httpRequest, requireSuccess } from '../../../src/core/base/http/http-client.ts';
import { Mutex } from '../../../src/core/base/mutex.ts';
import { sign } from '../../../src/core/crypto/ed25519-node.ts';
import { encodeUtf8 } from '../../../src/core/crypto/encoding.ts';
import { formatNote } from '../../../src/core/crypto/note.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { type ErrorCode } from '../../../src/core/base/errors.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';
import { alertText } from '../../../src/core/protocol/alert-note.ts';
import { openMemoryStore } from '../../../src/server/storage/memory.ts';
import { type Store } from '../../../src/server/storage/store.ts';
import { startDeliveryWorker } from '../delivery/delivery-worker.ts';
import { type AgentIdentity } from '../identity.ts';
import { openQueue, type Queue } from '../delivery/queue.ts';

export type AlertKind = 'tampering' | 'inconsistent' | 'stale' | 'outage' | 'lag';

export interface AlertInput {
  readonly kind: AlertKind;
  /** Stable identifier. Alerts are deduplicated by kind and subject. */
  readonly subject: string;
  /** Human-readable description and remedy. */
  readonly message: string;
  readonly code?: ErrorCode | undefined;
  /** The proof, as JSON. If it is large, receivers only get its kind. */
  readonly evidence?: unknown;
}

export interface Alert extends AlertInput {
  /** The origin of the log; null while it is not known. */
  readonly log: string | null;
  readonly agent: { readonly name: string; readonly role: string; readonly vkey: string };
  /** Unix time in milliseconds. */
  readonly time: number;
  /** Occurrences suppressed since the alert was last sent. */
  readonly repeats: number;
}

export interface AlertsOptions {
  readonly store: Store;
  readonly urls: readonly string[];
  /** API key for the snapshot stores in `urls`. Never sent to webhooks. */
  readonly storeKey?: string | undefined;
  readonly transport: Transport;
  readonly identity: AgentIdentity;
  readonly name: string;
  readonly role: string;
  readonly log: () => string | null;
  readonly onRaised: (alert: Alert) => void;
  /** Called when an alert could not be delivered to this URL. */
  readonly onFailure: (url: string, error: unknown) => void;
  /** Names of the unacknowledged tampering cases. */
  readonly openCases: () => readonly string[];
  readonly alertsMax?: number | undefined;
  readonly now: () => number;
  readonly jitter: () => number;
  /** How long duplicates are suppressed. */
  readonly quietMs?: number;
}

export interface Alerts {
  readonly raise: (input: AlertInput) => void;
  /** Resolves an alert. A recurrence is sent as a new alert. */
  readonly clear: (kind: AlertKind, subject: string) => void;
  readonly stats: () => {
    readonly raised: Record<AlertKind, number>;
    /** Unresolved alerts. */
    readonly open: Record<AlertKind, number>;
    /** Alerts awaiting delivery to the slowest receiver. */
    readonly waiting: number;
  };
  readonly close: () => Promise<void>;
}

const QUIET_MS = 10 * 60_000;
const ALERTS_MAX = 10_000;
/** Lower, because an alert with evidence can take 128 KB. */
const ALERTS_IN_MEMORY_MAX = 200;
const SUBJECTS_MAX = 1_000;
const PREFIX = 0x61; // a
const BODY_REJECTED = [400, 413, 422];

function zeroCounts(): Record<AlertKind, number> {
  return { tampering: 0, inconsistent: 0, stale: 0, outage: 0, lag: 0 };
}

export async function openAlerts(options: AlertsOptions): Promise<Alerts> {
  const { store, identity, now, quietMs = QUIET_MS } = options;
  const onDisk = await openQueue({ store, prefix: PREFIX, itemsMax: options.alertsMax ?? ALERTS_MAX });
  const memory = openMemoryStore();
  const inMemory = await openQueue({ store: memory, prefix: PREFIX, itemsMax: ALERTS_IN_MEMORY_MAX });
  /** A cursor that cannot be saved must not stop delivery. A restart then repeats some alerts. */
  const cursors: Store = { ...store, write: (writes) => store.write(writes).catch(() => undefined) };
  const open = new Map<string, { readonly kind: AlertKind; readonly at: number; repeats: number }>();
  const raised = zeroCounts();
  /** Evicted alerts count as open until a restart, so that a flood cannot resolve them. */
  const evicted = zeroCounts();
  const mutex = new Mutex();

  const receivers = options.urls.map(
    (url) => [deliver(url, onDisk, cursors), deliver(url, inMemory, memory)] as const,
  );

  function deliver(url: string, queue: Queue, cursorStore: Store) {
    const endpoint = alertUrl(url);
    return startDeliveryWorker({
      name: `alerts ${endpoint}`,
      queue,
      store: cursorStore,
      batchMax: 1,
      async send(items, signal) {
        for (const { value } of items) await postAlert(url, value, options, signal);
      },
      onFailure: (error) => options.onFailure(endpoint, error),
      onGap(count) {
        const message = `a receiver has lost ${count} alerts, because too many were waiting`;
        raise({ kind: 'lag', subject: 'alerts', message });
        repeatOpenCases();
      },
      jitter: options.jitter,
    });
  }

  /** The alert of a case may have been evicted, or the agent killed before it was queued. */
  function repeatOpenCases(): void {
    const cases = options.openCases();
    if (cases.length === 0) return;
    const message = `tampering is proven and not acknowledged; see <state-dir>/evidence: ${cases.slice(0, 10).join(', ')}`;
    enqueue(alertOf({ kind: 'tampering', subject: 'open cases', message }, 0));
  }

  function alertOf(input: AlertInput, repeats: number): Alert {
    const agent = { name: options.name, role: options.role, vkey: identity.vkey };
    return { ...input, log: options.log(), agent, time: now(), repeats };
  }

  function enqueue(alert: Alert): void {
    const body = bodyOf(alert, EVIDENCE_CHARS_MAX, identity);
    void mutex.run(() => onDisk.append([body]).catch(() => inMemory.append([body])));
  }

  function raise(input: AlertInput): void {
    const key = `${input.kind} ${input.subject}`;
    const before = open.get(key);
    if (before && now() - before.at < quietMs) {
      before.repeats += 1;
      return;
    }
    if (!before && open.size >= SUBJECTS_MAX) {
      const [oldest, { kind }] = open.entries().next().value!;
      open.delete(oldest);
      evicted[kind] += 1;
    }
    open.set(key, { kind: input.kind, at: now(), repeats: 0 });
    raised[input.kind] += 1;
    const alert = alertOf(input, before?.repeats ?? 0);
    options.onRaised(alert);
    enqueue(alert);
  }

  function countOpen(): Record<AlertKind, number> {
    const count = { ...evicted };
    for (const { kind } of open.values()) count[kind] += 1;
    return count;
  }

  repeatOpenCases();

  return {
    raise,
    clear: (kind: AlertKind, subject: string) => void open.delete(`${kind} ${subject}`),
    stats: () => ({
      raised: { ...raised },
      open: countOpen(),
      waiting: Math.max(0, ...receivers.map(([one, other]) => one.stats().waiting + other.stats().waiting)),
    }),
    close: async () => {
      await mutex.idle();
      await Promise.all(receivers.flat().map((one) => one.close()));
    },
  };
}

async function postAlert(url: string, body: Uint8Array, options: AlertsOptions, signal: AbortSignal) {
  const endpoint = alertUrl(url);
  const request = {
    transport: options.transport,
    apiKey: isStore(url) ? options.storeKey : undefined,
    signal,
  };
  const response = await httpRequest(endpoint, { ...request, body });
  // The log controls the evidence, and could otherwise block this alert and all later ones.
  const shorter = BODY_REJECTED.includes(response.status)
    ? withoutEvidence(body, options.identity)
    : undefined;
  requireSuccess(endpoint, shorter ? await httpRequest(endpoint, { ...request, body: shorter }) : response);
}

/** The evidence is sent twice, in the alert and in the note, and receivers accept 256 KB. */
const EVIDENCE_CHARS_MAX = 64 * 1024;

function bodyOf(alert: Alert, evidenceCharsMax: number, identity: AgentIdentity): Uint8Array {
  const sent = { ...alert, evidence: truncateEvidence(alert.evidence, evidenceCharsMax) };
  return encodeUtf8(JSON.stringify({ alert: sent, note: signAlert(sent, identity) }));
}

/** Undefined if the queued alert has no evidence. */
function withoutEvidence(body: Uint8Array, identity: AgentIdentity): Uint8Array | undefined {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- written by `bodyOf`
  const { alert } = JSON.parse(new TextDecoder().decode(body)) as { alert: Alert };
  if (alert.evidence === undefined) return undefined;
  // The key may have changed since the alert was queued.
  return bodyOf({ ...alert, agent: { ...alert.agent, vkey: identity.vkey } }, 0, identity);
}

function truncateEvidence(evidence: unknown, charsMax: number): unknown {
  if (typeof evidence !== 'object' || evidence === null) return evidence;
  if (JSON.stringify(evidence).length <= charsMax) return evidence;
  return { kind: 'kind' in evidence ? evidence.kind : null, isTooLarge: true };
}

/** A URL without a path is a snapshot store. A URL with a path is a webhook and used unchanged. */
export function alertUrl(url: string): string {
  return isStore(url) ? `${trimTrailingSlashes(url)}/alert` : url;
}

function isStore(url: string): boolean {
  const { pathname, search } = new URL(url);
  return pathname === '/' && search === '';
}

export function signAlert(
  alert: Alert,
  { privateKey, verifier }: { privateKey: KeyObject; verifier: Verifier },
): string {
  const text = alertText(alert);
  return formatNote(text, [{ ...verifier, signature: sign(privateKey, encodeUtf8(text)) }]);
}
