// Fetches historical checkpoints from log nodes, so that an archiver can work in steps.
import { type Files } from '../../src/storage/archive-files.ts';
import { createClient, type ClientOptions } from '../../src/client/client.ts';
import { nodeTransport } from '../../src/client/transport/transport-node.ts';
import { nativeVerify } from '../../src/crypto/ed25519-node.ts';
import { decodeJson } from '../../src/crypto/encoding.ts';
import { nativeHash as hash } from '../../src/crypto/hash-node.ts';
import { type Verifier } from '../../src/crypto/vkey.ts';
import { fieldOf } from '../../src/base/json.ts';

export interface LogSource {
  readonly checkpointAt: (version: number) => Promise<string>;
  readonly close: () => Promise<void>;
}

export interface LogSourceOptions {
  readonly urls: readonly string[];
  readonly apiKey: string | undefined;
  readonly ca: string | undefined;
  readonly log: Verifier;
  readonly network: Pick<ClientOptions, 'transport' | 'sleep' | 'now'> | undefined;
}

/** Resolves with undefined for a mirror or third-party log. */
export async function openLogSource(
  files: Files,
  { urls, apiKey, ca, log, network }: LogSourceOptions,
): Promise<LogSource | undefined> {
  if (!(await isNode(files))) return undefined;
  const { transport, close } = nodeTransport({ ca });
  const primitives = { hash, verify: nativeVerify };
  const client = createClient({
    endpoints: urls,
    apiKey,
    trust: { log },
    allowIncomplete: true,
    transport,
    primitives,
    ...network,
  });
  return {
    checkpointAt: async (version) => (await client.snapshot(version)).checkpoint,
    close,
  };
}

async function isNode(files: Files): Promise<boolean> {
  try {
    const file = await files.get('info');
    return file !== undefined && fieldOf(decodeJson(file.bytes), 'vkey') !== undefined;
  } catch {
    // Some web servers return errors other than 404 for missing files. An unreachable server is
    // detected later, when its checkpoint is read.
    return false;
  }
}
