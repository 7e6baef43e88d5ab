import { Registry } from 'prom-client';
import { QedError } from '../../core/base/errors.ts';
import { createDuties, DUTIES } from './duties.ts';

const LIMIT_MS = DUTIES.erasure.limitMs;
const OUTAGE = new QedError('unreachable', 'cannot read an object', { hint: 'Check the network.' });

function setUp() {
  let time = 5_000;
  const registry = new Registry();
  const duties = createDuties(registry, () => time);
  const duty = duties.start('erasure');
  const isOverdueAfter = (ms: number): boolean => {
    time += ms;
    return duties.isOverdue('erasure');
  };
  return { registry, duties, duty, isOverdueAfter };
}

it('is overdue without any report, one limit after the start', async () => {
  const { registry, duties, isOverdueAfter } = setUp();
  expect(isOverdueAfter(LIMIT_MS)).toBe(false);
  expect(await registry.metrics()).toContain('qed_duty_overdue{duty="erasure"} 0');
  expect(isOverdueAfter(1)).toBe(true);
  expect(await registry.metrics()).toContain('qed_duty_overdue{duty="erasure"} 1');
  expect(duties.report().overdue).toEqual([
    {
      code: 'erasure-overdue',
      message: 'erasure in the archive is overdue: it has stopped advancing',
      hint: DUTIES.erasure.remedy,
    },
  ]);
});

it('counts from when the work is next due, which an advance does not bring forward', () => {
  const { duty, isOverdueAfter } = setUp();
  duty.succeed(3 * LIMIT_MS);
  duty.advance();
  expect([isOverdueAfter(4 * LIMIT_MS), isOverdueAfter(1)]).toEqual([false, true]);
});

it('counts from a failure that comes before the work was expected', () => {
  const { duty, isOverdueAfter } = setUp();
  duty.succeed(Infinity);
  duty.fail(OUTAGE);
  expect([isOverdueAfter(LIMIT_MS), isOverdueAfter(1)]).toEqual([false, true]);
});

it('lets a retry take long while it advances, but takes that back if it fails', () => {
  const { duty, isOverdueAfter } = setUp();
  duty.fail(OUTAGE);
  for (let step = 0; step < 3; step++) {
    expect(isOverdueAfter(LIMIT_MS)).toBe(false);
    duty.advance();
  }
  duty.fail(OUTAGE);
  expect(isOverdueAfter(0)).toBe(true);
  duty.advance();
  duty.wait();
  expect(isOverdueAfter(0)).toBe(true);
  duty.succeed();
  expect(isOverdueAfter(LIMIT_MS)).toBe(false);
});

it('recovers from a hang by advancing', () => {
  const { duty, isOverdueAfter } = setUp();
  expect(isOverdueAfter(2 * LIMIT_MS)).toBe(true);
  duty.advance();
  expect(isOverdueAfter(0)).toBe(false);
});

it('reports the cause at once, but a lost race only when the duty is overdue', () => {
  const { duties, duty, isOverdueAfter } = setUp();
  duty.fail(OUTAGE);
  const message = 'erasure in the archive has failed, and will be retried: cannot read an object';
  expect(duties.report()).toEqual({
    overdue: [],
    retrying: [{ code: 'erasure-retrying', message, hint: 'Check the network.' }],
  });
  duty.fail(new QedError('busy', 'the archive changed'));
  expect(duties.report()).toEqual({ overdue: [], retrying: [] });
  isOverdueAfter(LIMIT_MS + 1);
  expect(duties.report().overdue).toMatchObject([
    { message: 'erasure in the archive is overdue: the archive changed', hint: DUTIES.erasure.remedy },
  ]);
});
