// The thread that hashes the entries of bundles before they are sealed or archived.
import { serve } from '../../../core/base/workers.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { hashBundle, type PackedBundle } from '../sealed/entries-object.ts';

serve((bundle: PackedBundle) => hashBundle(nativeHash, bundle));
