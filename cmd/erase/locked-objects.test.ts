import { LOCK_END, memoryObjectStore } from '../../testutils/fakes/memory-object-store.ts';
import { expectLocksReported } from './locked-objects.suite.ts';

it('reports the objects that Object Lock retains, with their date', () => {
  const store = memoryObjectStore();
  return expectLocksReported(store, (name) => (store.locked.add(name), LOCK_END));
});
