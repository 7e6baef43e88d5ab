// The places at which a test can insert a deliberate bug, to show that an invariant notices it.
import { type Served } from '../../src/server/api/server.ts';
import { type findProblems } from '../../src/server/api/status/health-route.ts';
import { type ObjectStore } from '../../src/server/archive/store/object-store.ts';
import { type recover } from '../../src/server/recovery/recover.ts';

export interface Mutation {
  /** Replaces the work of qed recover. */
  readonly recover?: typeof recover;
  /** Replaces the health URL of an open node. */
  readonly findProblems?: typeof findProblems;
  /** Replaces each node's view of the location that a move leaves. */
  readonly changeOldLocation?: (store: ObjectStore) => ObjectStore;
  /** Changes each node before it serves. */
  readonly changeNode?: (served: Served) => void;
}
