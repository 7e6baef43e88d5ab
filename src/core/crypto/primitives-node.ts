// The hash and signature functions that verifiers use on Node.
import { nativeVerify } from './ed25519-node.ts';
import { nativeHash } from './hash-node.ts';

export const nativePrimitives = { hash: nativeHash, verify: nativeVerify };
