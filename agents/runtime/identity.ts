// The identity of an agent: an Ed25519 key, read from a file or made for this run. It identifies
// the agent in gossip and signs its alerts.
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { publicKeyOf } from '../../src/core/crypto/ed25519-node.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { createKeyFiles, readPrivateKey } from '../../src/core/crypto/keys.ts';
import { createVerifier, formatVkey, LOG_KEY, type Verifier } from '../../src/core/crypto/vkey.ts';

export interface AgentIdentity {
  readonly privateKey: KeyObject;
  /** Checks what the agent signs. */
  readonly verifier: Verifier;
  readonly vkey: string;
}

/**
 * Reads the key, or creates it if the file does not exist. Without a path, the key is lost when the
 * process ends.
 */
export function openAgentIdentity(
  path: string | undefined,
  agentName: string,
  passphrase?: string,
): AgentIdentity {
  if (path !== undefined && !existsSync(path)) {
    createKeyFiles(path, { name: (publicKey) => keyName(agentName, publicKey), type: LOG_KEY, passphrase });
  }
  const privateKey =
    path === undefined ? generateKeyPairSync('ed25519').privateKey : readPrivateKey(path, passphrase);
  const publicKey = publicKeyOf(privateKey);
  const verifier = createVerifier(keyName(agentName, publicKey), LOG_KEY, publicKey);
  return { privateKey, verifier, vkey: formatVkey(verifier) };
}

/**
 * The name includes a part of the key, so that two agents of the same name can be distinguished.
 */
function keyName(agentName: string, publicKey: Uint8Array): string {
  return `qed.agent/${agentName}/${encodeHex(publicKey.subarray(0, 4))}`;
}
