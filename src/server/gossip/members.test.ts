// In-memory membership tests: start order, restarts, discovery and trust in announcements.
import { startMembership, MEMBERS_TOPIC, type Member, type Members, type MembersEvent } from './members.ts';
import { memoryNetwork, type MemoryGossip } from '../../../testutils/fakes/memory-gossip.ts';
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';

const intervals = { tick: 5, backoffFirst: 5, backoffLast: 20, announce: 40, discover: 20 };

interface Joined {
  readonly gossip: MemoryGossip;
  readonly members: Members;
  readonly events: MembersEvent[];
  readonly named: Member[];
}

describe('membership', () => {
  const network = memoryNetwork();
  const open: Joined[] = [];

  function start(
    address: string,
    join: readonly string[],
    options: {
      readonly discover?: () => Promise<readonly string[]>;
      readonly vkeys?: readonly string[];
    } = {},
  ): Joined {
    const gossip = network.open({ address });
    const events: MembersEvent[] = [];
    const named: Member[] = [];
    const members = startMembership({
      gossip,
      join,
      discover: options.discover,
      announcement: () => ({ name: address, vkeys: options.vkeys ?? [], qedUrls: [] }),
      onEvent: (event) => events.push(event),
      onMember: (member, isSeed) => {
        if (isSeed) named.push(member);
      },
      now: () => performance.now(),
      jitter: () => 0.5,
      intervals,
    });
    const joined = { gossip, members, events, named };
    open.push(joined);
    return joined;
  }

  const stop = async ({ gossip, members }: Joined): Promise<void> => {
    members.close();
    await gossip.close();
  };
  afterEach(async () => {
    await Promise.all(open.splice(0).map(stop));
  });

  const isConnected = (a: Joined, b: Joined): boolean =>
    a.gossip.peers().some(({ id }) => id === b.gossip.id);

  it('joins a seed that starts later, and rejoins after a restart', async () => {
    const agent = start('agent', ['hub']);
    await until('a failed dial', () => agent.events.some(({ kind }) => kind === 'unreachable'));
    const hub = start('hub', []);
    await until('the join', () => isConnected(agent, hub));
    await stop(hub);
    await until('the loss', () => agent.events.some(({ kind }) => kind === 'lost'));
    const again = start('hub', []);
    await until('the join', () => isConnected(agent, again));
  });

  it('tolerates its own address as a seed', async () => {
    const auditor = start('auditor', ['auditor']);
    await until('it notices', () => auditor.events.some(({ kind }) => kind === 'self'));
    expect(auditor.gossip.peers()).toEqual([]);
    expect(auditor.events).toHaveLength(1);
  });

  it('discovers peers through a hub and stays connected when the hub fails', async () => {
    const server = start('server', []);
    let tries = 0;
    const discover = () =>
      ++tries === 1 ? Promise.reject(new Error('not yet')) : Promise.resolve(['server']);
    const auditor = start('auditor', ['auditor'], { discover });
    const monitor = start('monitor', ['auditor']);
    const publisher = start('publisher', ['auditor']);
    await until('all are connected', () => [monitor, publisher].every((one) => isConnected(one, server)));
    await stop(auditor);
    expect(isConnected(publisher, server)).toBe(true);
  });

  it('trusts log metadata only from seeds', async () => {
    start('outsider', ['agent2'], { vkeys: ['false'] });
    start('hub2', [], { vkeys: ['true'] });
    const agent = start('agent2', ['hub2']);
    await until('both are known', () => agent.members.members().length === 2);
    await until('the hub is trusted', () => agent.named.length > 0);
    expect(new Set(agent.named.flatMap(({ vkeys }) => vkeys))).toEqual(new Set(['true']));
  });

  it('rejects malformed announcements and expires inactive members', async () => {
    const agent = start('agent3', []);
    const outsider = network.open();
    await outsider.dial('agent3');
    const good = { name: 'x', addresses: ['nowhere'], vkeys: [], qedUrls: [] };
    const forms: readonly unknown[] = [
      1,
      [],
      { ...good, more: 1 },
      { ...good, name: 'a\nb' },
      { ...good, vkeys: [1] },
      { ...good, addresses: Array.from({ length: 9 }, () => 'x') },
      { ...good, qedUrls: ['x'.repeat(600)] },
    ];
    for (const form of forms) await outsider.publish(MEMBERS_TOPIC, encodeUtf8(JSON.stringify(form)));
    expect(agent.gossip.stats().rejected).toBe(forms.length);
    await outsider.publish(MEMBERS_TOPIC, encodeUtf8(JSON.stringify(good)));
    expect(agent.members.members().map(({ name }) => name)).toEqual(['x']);
    await until('the inactive member expires', () => agent.members.members().length === 0);
  });
});
