// Online key rotation. The receiving node checks that every member has the new key file, then
// appends a rotation event (protocol/system-events/rotation.ts). Each node switches keys when it
// applies that record.
//
// If there is no new key yet, one is generated but not activated. Losing its only copy would lose
// the log, so the operator must distribute it first.
//
//   log-key/<public key>   peer RPC; returns one byte, 1 if the node has this key
import { resolve } from 'node:path';
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { isSameKey } from '../../crypto/log-key.ts';
import { createVerifier, formatVkey, LOG_KEY, type Verifier } from '../../crypto/vkey.ts';
import { QedError } from '../../base/errors.ts';
import { type Identity } from '../../node/startup/identity.ts';
import { type Node, type NodeContext, type Service } from '../../node/node.ts';
import { ROTATIONS } from '../../archive/rotations.ts';
import { rotationEvent, rotationsJson } from '../../protocol/system-events/rotation.ts';
import { closedError } from '../../protocol/system-events/closing.ts';
import { fieldOf } from '../../base/json.ts';

export interface RotationRequest {
  /** The next key's vkey. Default: the unused key in the key directory, or a generated one. */
  readonly vkey?: string | undefined;
  /**
   * When the old key stops signing. 0 if it is compromised, in which case only a majority of nodes
   * needs the new key.
   */
  readonly until: number;
}

export type RotationResult =
  | {
      readonly kind: 'rotated';
      readonly oldVkey: string;
      readonly vkey: string;
      /** The version of the rotation event. */
      readonly version: number;
      /** Nodes that lack the new key. They sign nothing until they have it. */
      readonly lacking: readonly string[];
    }
  /** A key was generated. The log still uses the old one. */
  | { readonly kind: 'made'; readonly vkey: string; readonly path: string };

const PATH = 'log-key/';
const LIMITS = { bytesMax: 1, timeoutMs: 5_000 } as const;

export function rotationService({ identity, reader }: Node, { state }: NodeContext): Service {
  const { signer, origin } = identity;
  return {
    documents: { [ROTATIONS]: () => rotationsJson(reader.rotations()) },
    handle(path) {
      const key = path.startsWith(PATH) ? decodeHex(path.slice(PATH.length), 32) : undefined;
      if (!key) return undefined;
      // The key file may have just been copied.
      signer.reload();
      return Uint8Array.of(signer.privateKeyOf(createVerifier(origin, LOG_KEY, key)) ? 1 : 0);
    },
    // Rejects a rotation to a key that this node lacks. The state machine does not store the
    // initial key, so it would accept a first rotation from a foreign key, blocking all later
    // rotations.
    accepts(requests) {
      return requests.every((request) => {
        const payload =
          request.kind === rotationEvent.kind && !state.findOutcome(request) && request.events?.[0];
        const rotation = payload && rotationEvent.decode(payload);
        return (
          !rotation ||
          (isSameKey(rotation.old, signer.verifier) && signer.privateKeyOf(rotation.next) !== undefined)
        );
      });
    },
  };
}

/** Rotates the signing key. Resolves when this node signs with the new key. */
export async function rotateKey(
  node: Node,
  { vkey, until }: RotationRequest,
  credential?: string,
): Promise<RotationResult> {
  const { reader, writer, cluster } = node;
  const { signer, origin } = node.identity;
  await checkRotatable(node);
  const next = chooseKey(signer, vkey);
  if (next === undefined) {
    const path = resolve(signer.nextPath);
    makeKey(signer, origin);
    return { kind: 'made', vkey: formatVkey(signer.spare()[0]!), path };
  }
  const oldVkey = signer.vkey;
  const lacking = await membersWithoutKey(node, next);
  const members = cluster.members().length;
  const isEnough =
    until === 0 && lacking.length * 2 < members && !lacking.includes(cluster.leader()?.nodeId ?? '');
  if (lacking.length > 0 && !isEnough) throw lacksKey(lacking, next, signer.nextPath, until);
  const rotation = { old: signer.verifier, next, until, event: signer.signRotation(next, until) };
  // The rotation may have been applied despite a timeout, or by a concurrent request.
  const failure = await writer.addSystemEvent(rotationEvent, rotation, credential).then(
    () => undefined,
    (error: unknown) => error,
  );
  const row = reader.rotations().find((one) => isSameKey(one.next, next));
  if (row) return { kind: 'rotated', oldVkey, vkey: formatVkey(next), version: row.version, lacking };
  if (failure instanceof Error && fieldOf(failure, 'code') !== 'system-event-rejected') throw failure;
  throw new QedError('bad-request', 'cannot rotate: a concurrent request rotated to a different key');
}

async function checkRotatable({ reader, health }: Node): Promise<void> {
  health.checkWritable();
  await reader.linearize();
  if (reader.version === undefined)
    throw new QedError('log-empty', 'cannot rotate the key of an empty log; recreate it with the new key');
  const closed = closedError(reader.snapshot(reader.version));
  if (closed) throw closed;
}

/** The other members that lack the key or cannot be reached. */
async function membersWithoutKey({ cluster, identity }: Node, { publicKey }: Verifier): Promise<string[]> {
  const others = cluster.members().filter(({ nodeId }) => nodeId !== identity.nodeId);
  const lacking = others.map(async ({ nodeId }) => {
    const peer = cluster.peers().find((one) => one.nodeId === nodeId);
    const response = await peer?.fetch(PATH + encodeHex(publicKey), LIMITS).catch(() => undefined);
    return response?.[0] === 1 ? [] : [nodeId];
  });
  return (await Promise.all(lacking)).flat();
}

/** The next key of the log, or undefined if this node has none. */
function chooseKey(signer: Identity['signer'], vkey: string | undefined): Verifier | undefined {
  const spare = signer.spare();
  if (vkey !== undefined) {
    const found = spare.find((one) => formatVkey(one) === vkey);
    if (found) return found;
    throw new QedError('key-missing', `this node has no unused key with the vkey ${vkey}`, {
      hint: `Put its file at ${signer.nextPath} on every node, with mode 0600.`,
    });
  }
  if (spare.length > 1)
    throw new QedError('bad-request', `there are several unused keys: ${spare.map(formatVkey).join(', ')}`, {
      hint: 'Specify the key to rotate to.',
    });
  return spare[0];
}

/** Fails with a hint if the key directory is a read-only mount. */
function makeKey(signer: Identity['signer'], origin: string): void {
  try {
    signer.make();
  } catch (cause) {
    if (!(cause instanceof QedError) || cause.code !== 'key-file-failed') throw cause;
    throw new QedError(cause.code, `cannot generate a new key: ${cause.message}`, {
      cause,
      hint: `Create one with qed generate keypair --origin ${origin}, and put it at ${signer.nextPath} on every node, with mode 0600.`,
    });
  }
}

function lacksKey(lacking: readonly string[], next: Verifier, path: string, until: number): QedError {
  const others = lacking.join(', ');
  return new QedError(
    'log-key-missing',
    `cannot rotate: the new key ${formatVkey(next)} is missing on ${others}, or they are unreachable`,
    {
      hint:
        `Copy ${path} to their key directories, with mode 0600, and retry. ` +
        (until === 0
          ? 'A majority that includes the leader must have it.'
          : 'Remove permanently lost nodes from the cluster first.'),
    },
  );
}
