import { virtualClock } from '../../../testutils/fakes/virtual-clock.ts';
import { QedError } from '../../core/base/errors.ts';
import { startReadiness } from './readiness.ts';

function setUp(isCatchingUp = false) {
  const clock = virtualClock();
  const engine: { routeId: string | undefined; alarm: QedError | undefined; latencyMs: number } = {
    routeId: '1/1',
    alarm: undefined,
    latencyMs: 1,
  };
  const changes: (string | undefined)[] = [];
  const readiness = startReadiness({
    clock,
    isCatchingUp: () => isCatchingUp,
    status: () => engine,
    linearize: () => new Promise((resolve) => clock.after(engine.latencyMs, resolve)),
    onChange: (error) => changes.push(error?.code),
  });
  async function after(seconds: number) {
    const end = clock.now() + 1000 * seconds;
    await clock.run(() => clock.now() >= end);
    return { code: readiness.error()?.code, isStalled: readiness.isStalled() };
  }
  return { engine, changes, after };
}

const ready = { code: undefined, isStalled: false };

it('tolerates slow reads, and reports reads that time out once, without flapping', async () => {
  const { engine, changes, after } = setUp();
  engine.latencyMs = 4_500;
  expect(await after(60)).toEqual(ready);
  engine.latencyMs = 7_000;
  expect(await after(60)).toEqual({ code: 'busy', isStalled: true });
  engine.latencyMs = 1;
  expect(await after(7)).toEqual(ready);
  expect(changes).toEqual(['busy', undefined]);
});

it('is not ready without a leader, and does not count that time as a stall', async () => {
  const { engine, after } = setUp();
  engine.latencyMs = Infinity;
  await after(1);
  engine.routeId = undefined;
  expect(await after(60)).toEqual({ code: 'no-leader', isStalled: false });
  engine.routeId = '2/1';
  expect(await after(0)).toEqual(ready);
});

it('does not report catch-up as a stall', async () => {
  const { engine, changes, after } = setUp(true);
  engine.latencyMs = Infinity;
  await after(60);
  expect(changes).toEqual([]);
});

it.each([
  ['store-stalled', true],
  ['store-full', false],
] as const)('reports the alarm %s (the leader steps down: %s)', async (code, isStalled) => {
  const { engine, after } = setUp();
  engine.alarm = new QedError(code, 'alarm');
  expect(await after(0)).toEqual({ code, isStalled });
  engine.alarm = undefined;
  expect(await after(0)).toEqual(ready);
});
