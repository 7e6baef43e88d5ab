// Closes a log, and initialises a successor log.
//
// Each operation is idempotent, so it can be retried on any node after a lost response
// or a crash. A closed log's state is final and is served without contacting peers.
import { createHmac } from 'node:crypto';
import {
  decodePredecessor,
  decodeClosing,
  encodePredecessor,
  type Predecessor,
  closingEvent,
  predecessorEvent,
} from '../../protocol/system-events/closing.ts';
import { formatList } from '../../protocol/proofs/list-proof.ts';
import { type LogEndJson } from '../../protocol/proofs/succession.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { QedError } from '../../base/errors.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { type Node, type NodeContext, type Service, type Reader } from '../../node/node.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { SUCCESSOR } from '../../archive/successor-file.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { type FinalConfig } from './final-config.ts';
import { handoverEvents } from '../../protocol/system-events/handover.ts';
import { SYSTEM_SALT_BYTES } from '../../protocol/system-events/index.ts';
import { credentialEvent, suspensionOf } from '../../protocol/system-events/credential.ts';

export function closingService(node: Node, { state }: NodeContext): Service {
  const { reader } = node;
  /** Null if there is none. The first event never changes. */
  let predecessor: Predecessor | null | undefined;
  return {
    documents: { [SUCCESSOR]: () => endOf(node) },
    info() {
      if (predecessor === undefined && reader.version !== undefined) predecessor = readPredecessor(state);
      return { isClosed: reader.isClosed, follows: predecessor?.origin ?? null };
    },
    onRejected(request, error) {
      if (!isClosedError(error) || reader.version === undefined) return undefined;
      // A client that retries after a lost response must not duplicate its events in the successor.
      const known = request.kind === undefined ? state.findOutcome(request) : undefined;
      if (known && known.kind !== 'rejected') return { ...known, snapshotVersion: reader.version };
      const successor = readSuccessor(reader);
      const suffix = successor === undefined ? '' : `; ${describeSuccessor(successor)}`;
      throw new QedError('log-closed', `${error.message}${suffix}`, {
        hint: 'This request appended nothing. If it was a retry, use a membership proof to check whether the event is in the log.',
      });
    },
  };
}

/**
 * Closes the log and records its successor, or null for none. Idempotent. Throws `successor-named`
 * if the log was closed with a different successor.
 */
export async function closeLog(
  { reader, writer }: Node,
  successor: Verifier | null,
  credential?: string,
): Promise<void> {
  try {
    await writer.addSystemEvent(closingEvent, { successor }, credential);
  } catch (error) {
    if (!isClosedError(error)) throw error;
    const named = readSuccessor(reader);
    if (named === undefined || nameOf(named) === nameOf(successor)) return;
    throw new QedError('successor-named', error.message);
  }
}

/** Appends the event that identifies the predecessor log, and then its configuration. */
export async function initSuccessor(
  { identity, reader, writer }: Node,
  predecessor: Predecessor,
  config?: FinalConfig,
): Promise<void> {
  // The salts are secret but repeatable, so that an interrupted call recognises its own events.
  const secret = identity.nodeKey.export({ format: 'der', type: 'pkcs8' });
  let salts = 0;
  const newSalt = () =>
    createHmac('sha256', secret)
      .update(`qed handover salt ${salts++}`)
      .digest()
      .subarray(0, SYSTEM_SALT_BYTES);
  const events = [
    { type: predecessorEvent, payload: encodePredecessor(predecessor), tenant: null },
    ...(config ? handoverEvents(config.view, config.time, newSalt) : []),
  ];
  // Last, because auditors first require the configuration to match the predecessor's.
  const suspension = config && !config.isClosed && suspensionOf(config.view);
  if (suspension) {
    const payload = credentialEvent.encode({ ...suspension, salt: newSalt() });
    events.push({ type: credentialEvent, payload, tenant: null });
  }
  for (const [version, { type, payload, tenant }] of events.entries()) {
    const { kind } = type;
    if (version > (reader.version ?? -1))
      await writer.addSystemEvent({ kind, encode: () => payload }, undefined, '', tenant ?? undefined);
    const entry = reader.entry(version);
    if (entry.kind === kind && equalBytes(entry.eventDigest, nativeHash.digest(payload))) continue;
    throw new QedError(
      'node-mismatch',
      `cannot create the successor: this log has a different event at version ${version}`,
      {
        hint: 'Pass an empty directory as --path.',
      },
    );
  }
}

/** The document that names the successor. Undefined unless the log is known to have ended. */
export const endOf = (node: Node): object | undefined => closingProof(node) ?? node.knownEnd;

/** Proof of the closing event. Undefined while the log is open. */
export function closingProof({ reader }: Node): LogEndJson | undefined {
  if (!reader.isClosed) return undefined;
  const { signedSnapshot } = reader.latest();
  const { version } = signedSnapshot.snapshot;
  const entries = [
    { version, ...reader.entry(version), header: reader.header(version), payload: closingPayload(reader) },
  ];
  return formatList({
    proof: { entries, erasures: null, history: reader.inclusions([version]) },
    signedSnapshot,
  });
}

/** Undefined while the log is open. */
function closingPayload({ isClosed, version = 0, systemPayload }: Reader): Uint8Array | undefined {
  return isClosed ? systemPayload(version) : undefined;
}

function readSuccessor(reader: Reader): Verifier | null | undefined {
  const payload = closingPayload(reader);
  return payload && decodeClosing(payload)?.successor;
}

/** Undefined if unreadable: a node with corrupt data must still report its identity. */
function readPredecessor(state: StateMachine): Predecessor | null | undefined {
  try {
    const payload = state.entries.kind(0) === predecessorEvent.kind && state.systemPayload(0);
    return payload ? (decodePredecessor(payload) ?? null) : null;
  } catch (error) {
    if (error instanceof QedError && error.code === 'store-corrupt') return undefined;
    throw error;
  }
}

const nameOf = (successor: Verifier | null): string | null => successor && formatVkey(successor);

function isClosedError(error: unknown): error is QedError {
  return error instanceof QedError && error.code === 'log-closed';
}

function describeSuccessor(successor: Verifier | null): string {
  return successor ? `its successor is ${formatVkey(successor)}` : 'it has no successor';
}
