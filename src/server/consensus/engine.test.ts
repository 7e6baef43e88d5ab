// The engine suite for the embedded engine, on fake disks.
import { joinAs, LOG_PRIVATE_KEY, recordOf, TICK_MS } from '../../../testutils/fixtures/engine-cluster.ts';
import { createFakeDisk } from '../../../testutils/fakes/fake-disk.ts';
import { newEndpoint, type NodeEndpoint } from '../../../testutils/fixtures/etcd-nodes.ts';
import { type ClusterEngine } from './cluster-engine.ts';
import { openEmbeddedEngine, type EmbeddedEngineOptions } from './embedded/cluster.ts';
import { engineSuite, type EngineBench } from './engine.suite.ts';

function embedded(): Promise<EngineBench> {
  const places = new Map<string, NodeEndpoint & { readonly disk: ReturnType<typeof createFakeDisk> }>();
  const logs: ClusterEngine[] = [];
  return Promise.resolve({
    async open(nodeId, hooks) {
      const known = places.get(nodeId);
      const place = known ?? { ...(await newEndpoint()), disk: createFakeDisk() };
      places.set(nodeId, place);
      const { nodeKey: _, ...self } = recordOf({ nodeId, ...place });
      let start: EmbeddedEngineOptions['start'] = known ? 'resume' : 'found';
      if (!known && logs[0]) start = await joinAs(logs[0], recordOf({ nodeId, ...place }));
      const log = await openEmbeddedEngine({
        directory: '/raft',
        disk: place.disk,
        self,
        nodeKey: place.nodeKey,
        logKey: LOG_PRIVATE_KEY,
        listen: place.address,
        start,
        tickMs: TICK_MS,
        electionTicks: 13,
        segmentBytes: 600,
        tail: { records: 0, bytes: 0 },
        ...hooks,
      });
      logs.push(log);
      return log;
    },
    close: () => Promise.resolve(),
  });
}

engineSuite('embedded', embedded);
