import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { NATIVE } from '../../testutils/fixtures/signed-log.ts';
import { type TestApi } from '../../testutils/fixtures/test-node.ts';
import { SKEW_MS } from '../../src/core/protocol/limits.ts';
import { createLogClient, type LinearizableReads } from '../runtime/log/log-client.ts';
import { createSnapshotSource } from '../runtime/log/snapshot-source.ts';
import { createBackdatingCheck } from './backdating.ts';

const START = Date.now();

function watch({ app, node }: TestApi, wallClock: () => number, forged: Partial<LinearizableReads> = {}) {
  const source = createSnapshotSource({
    urls: ['http://log'],
    transport: injectTransport(app),
    now: Date.now,
  });
  const reads = { ...createLogClient(source, Date.now).linearizable, ...forged };
  const codes: unknown[] = [];
  const offered: number[] = [];
  const check = createBackdatingCheck({
    log: node.identity.signer.verifier,
    primitives: NATIVE,
    reads,
    newest: () => Math.max(-1, ...offered),
    offer: ({ snapshot }) => void offered.push(snapshot.version),
    raise: ({ code }) => void codes.push(code),
    wallClock,
  });
  return { check, codes, offered, reads };
}

it.each([
  [SKEW_MS, []],
  [SKEW_MS + 1, ['entry-backdated']],
])('checks an entry backdated by %i ms, behind a correctly dated head', async (ms, expected) => {
  let logTime = START;
  let time = START;
  await withApi({ now: () => logTime }, async (api) => {
    const { check, codes, offered } = watch(api, () => time);
    await check();
    time += ms;
    await check();
    await clientOf(api).add('backdated');
    logTime = time;
    await clientOf(api).add('correct');
    await check();
    expect(codes).toEqual(expected);
    // The latest snapshot and that of the entry: either could be from a fork.
    expect(offered).toEqual([1, 1]);
  });
});

it('raises no alert for old entries that a lagging node applies late', async () => {
  let catchUp: (() => Promise<unknown>) | undefined;
  async function linearize(): Promise<void> {
    const pending = catchUp;
    catchUp = undefined;
    await pending?.();
  }
  await withApi({ now: () => START, linearize }, async (api) => {
    const { check, codes } = watch(api, () => START + 10 * SKEW_MS);
    catchUp = () => clientOf(api).add('committed long ago');
    await check();
    await linearize();
    await check();
    expect(codes).toEqual([]);
  });
});

it('checks new entries even if linearizable reads never show them', async () => {
  let time = START;
  await withApi({ now: () => START }, async (api) => {
    const { check, codes, offered } = watch(api, () => time, { latest: () => Promise.resolve(undefined) });
    time += SKEW_MS + 1;
    await check();
    offered.push((await clientOf(api).add('backdated')).version);
    await check();
    expect(codes).toEqual(['entry-backdated']);
  });
});

it('does not pass while the log answers from a tree that lacks the new entry', () =>
  withApi({ now: () => START }, async (api) => {
    await clientOf(api).add('old');
    const beforeAppend = await watch(api, () => START).reads.entry(1);
    const { check } = watch(api, () => START, { entry: () => Promise.resolve(beforeAppend) });
    expect(await check()).toBe(true);
    await clientOf(api).add('hidden');
    for (let attempt = 0; attempt < 2; attempt++)
      await expect(check()).rejects.toMatchObject({
        code: 'version-unknown',
        message: 'the node has not reached version 1',
      });
  }));
