import { add, isReady, joining, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { newKey, recoverIn } from '../../../../testutils/fixtures/recovery.ts';
import { loggerTo } from '../../../../testutils/fixtures/silent-logger.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { PRESETS } from '../../administration/label-rules/presets.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { rulesEvent } from '../../../core/protocol/system-events/label-rules.ts';
import { type Server } from '../../api/server.ts';
import { randomSeed } from '../../state/request.ts';
import { type InitialSettings, type Writer } from '../node.ts';

const retention = { lifetimeMs: 2_000_000, minimumAgeMs: 1_000_000 };
const rules = PRESETS.audit;
const initialSettings = { retention, rules };
const noRules = { rules: [], tenant: null, salt: randomSeed() };

/** The versions of the current settings, and of the last entry. */
function versions({ node: { reader } }: Server) {
  const { policies, rules } = reader.view;
  return { policy: policies.values()[0]?.version, rules: rules.values()[0]?.version, last: reader.version };
}

it('logs the settings once, for the default tenant, and undoes no later change', () =>
  withTestCluster(async ({ start, stop }) => {
    const notices: string[] = [];
    const logger = loggerTo((line) => line.includes('only to a new log') && notices.push(line));
    let server = await start('a', { initialSettings, logger });
    const { view } = server.node.reader;
    expect(view.policies.values()).toMatchObject([{ ...retention, hold: false, version: 0 }]);
    expect(view.rules.values()).toEqual([{ rules, tenant: null, version: 1 }]);
    await setRetention(server.node, { lifetimeMs: 1_500_000 });
    await server.node.writer.addSystemEvent(rulesEvent, noRules);
    await stop(server);
    expect(notices).toEqual([]);

    server = await start('a', { initialSettings, logger });
    await add(server, 'one');
    expect(versions(server)).toEqual({ policy: 2, rules: 3, last: 4 });
    expect(notices).toEqual([
      expect.stringMatching(/--preset \(use qed rules set\), --lifetime \(use qed retention set\)$/),
    ]);
  }));

it.each([
  ['the policy', undefined],
  ['the rules', { retention }],
])('finishes a first start that ended before %s', (_, logged) =>
  withTestCluster(async ({ start, stop }) => {
    await stop(await start('a', { initialSettings: logged }));
    const server = await start('a', { initialSettings });
    await add(server, 'one');
    expect(versions(server)).toEqual({ policy: 0, rules: 1, last: 2 });
  }),
);

it('adds no policy to a log that was created with rules alone', () =>
  withTestCluster(async ({ start, stop }) => {
    await stop(await start('a', { initialSettings: { rules } }));
    const server = await start('a', { initialSettings });
    await add(server, 'one');
    expect(versions(server)).toEqual({ rules: 0, last: 1 });
  }));

it('adds nothing at a join', () =>
  withTestCluster(async ({ start }) => {
    const a = await start('a');
    await add(a, 'one');
    const b = await start('b', { initialSettings, ...joining(a) });
    await add(b, 'two');
    // The join itself is an entry too.
    expect(versions(b)).toEqual({ last: 2 });
  }));

it('adds nothing after a recovery, even of an empty log', () =>
  withTestCluster(async (cluster) => {
    await cluster.stop(await cluster.start('a'));
    await recoverIn(cluster, 'a', { isArchiveDisabled: true });
    const server = await cluster.start('a', { initialSettings, ...newKey(cluster) });
    await add(server, 'one');
    expect(versions(server)).toEqual({ last: 1 });
  }));

it.each<[string, (writer: Writer) => Promise<unknown>, number]>([
  ['an event', (writer) => writer.add({ key: undefined, eventDigests: nativeDigest('one') }), 3],
  ['the tenant secret', (writer) => writer.ensureTenantSecret(''), 2],
])('logs them once, and first, if two nodes append %s at the same time', (_, append, last) =>
  withTestCluster(async ({ start }) => {
    // The settings are filled in later, as if the nodes had not been able to log them so far.
    const late: InitialSettings = {};
    const a = await start('a', { initialSettings: late });
    const b = await start('b', { initialSettings: late, ...joining(a) });
    await until('b is ready', () => isReady(b));
    Object.assign(late, initialSettings);
    await Promise.all([a, b].map(({ node }) => append(node.writer)));
    await a.node.reader.linearize();
    expect(versions(a)).toEqual({ policy: 0, rules: 1, last });
    await expect(b.node.writer.addSystemEvent(rulesEvent, noRules, '', undefined, 0)).rejects.toThrow(
      'changed concurrently',
    );
  }),
);
