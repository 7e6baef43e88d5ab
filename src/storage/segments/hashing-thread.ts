// The thread that hashes the entries of bundles before they are sealed or archived.
import { serve } from '../../base/workers.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { hashBundle, type PackedBundle } from '../sealed/entries-object.ts';

serve((bundle: PackedBundle) => hashBundle(nativeHash, bundle));
