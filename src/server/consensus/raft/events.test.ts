import { Network } from '../../../../testutils/raft-conformance/network.ts';
import type { RaftEvent } from './events.ts';
import { noBytes } from './message.ts';

/** Collects the events of two nodes, beginning with the election of node 1. */
function elect() {
  const events: RaftEvent[] = [];
  const network = new Network([1, 2], { checkQuorum: true, onEvent: (event) => events.push(event) });
  events.length = 0;
  network.campaign(1);
  return { network, election: events.splice(0), events };
}

it('reports an election', () => {
  expect(elect().election).toEqual([
    { type: 'role-changed', role: 'candidate', term: 2 },
    { type: 'role-changed', role: 'follower', term: 2 },
    { type: 'vote-granted', candidate: 1, term: 2 },
    { type: 'role-changed', role: 'leader', term: 2 },
  ]);
});

it('reports nothing in steady state', () => {
  const { network, events } = elect();
  network.node(1).propose(Uint8Array.of(1));
  network.tick(1, 30);
  expect(events).toEqual([]);
});

it('reports why a leader steps down', () => {
  const { network, events } = elect();
  network.isolate(1);
  network.tick(1, 20);
  expect(events).toEqual([
    { type: 'quorum-lost', term: 2 },
    { type: 'role-changed', role: 'follower', term: 2 },
  ]);
});

it('reports a rejected membership change, and a repeated transfer only once', () => {
  const { network, events } = elect();
  const leader = network.node(1);
  leader.proposeConfChange({ transition: 'auto', changes: [], context: noBytes });
  leader.transferLeadership(2);
  leader.transferLeadership(2);
  expect(events).toEqual([
    { type: 'membership-change-rejected', reason: 'not-joint' },
    { type: 'transfer-started', to: 2 },
  ]);
});
