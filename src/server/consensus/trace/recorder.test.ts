import { appendFile, readFile, stat, utimes, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOfPromise } from '../../../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../../../testutils/fixtures/temp.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { parseTrace, type MessageEvent, type StateEvent, type TraceEvent } from './format.ts';
import { Recorder } from './recorder.ts';
import { openTraceFile, type TraceFileOptions } from './trace-file.ts';

const START = 1_767_225_600_000;

function open() {
  let time = 0;
  const recorder = new Recorder({ node: 'n1', start: START, now: () => time });
  const kinds = (since = 0) => parseTrace(recorder.since(since, ['n1', 'n2'])).events.map(({ kind }) => kind);
  return { recorder, kinds, wait: (ms: number) => void (time += ms) };
}

function state(at: number, changes: Partial<StateEvent> = {}): StateEvent {
  const log = { last: 1, committed: 1, applied: 1 };
  return { kind: 'state', at, node: 'n1', role: 'follower', term: 1, leader: 'n2', ...log, ...changes };
}

function heartbeat(at: number, type: MessageEvent['type'] = 'Heartbeat'): MessageEvent {
  return { kind: 'received', at, from: 'n2', to: 'n1', type, term: 1, index: 0, entries: 0 };
}

describe('a recorder', () => {
  it('records state changes and throttles log growth events', () => {
    const { recorder, kinds } = open();
    for (let at = 0; at < 100; at += 1) recorder.state(state(at, { last: 1 + at }));
    expect(kinds().filter((kind) => kind === 'state')).toHaveLength(10);
    for (let at = 110; at < 1_000; at += 50) recorder.state(state(at, { last: 200 }));
    expect(kinds().filter((kind) => kind === 'state')).toHaveLength(11);
    recorder.state(state(1_001, { last: 200, role: 'candidate', leader: null }));
    expect(kinds().filter((kind) => kind === 'state')).toHaveLength(12);
  });

  it('rate-limits frequent messages but never votes', () => {
    const { recorder, kinds } = open();
    for (let count = 0; count < 1_000; count += 1) recorder.record(heartbeat(1));
    recorder.record(heartbeat(1, 'RequestVote'));
    expect(kinds().length).toBeLessThan(100);
    expect(parseTrace(recorder.since(0, [])).events.at(-1)).toEqual(heartbeat(1, 'RequestVote'));
    recorder.record(heartbeat(200));
    expect(parseTrace(recorder.since(0, [])).events.at(-1)).toEqual(heartbeat(200));
  });

  it('aggregates concurrent client appends', () => {
    const { recorder, wait } = open();
    for (let count = 0; count < 50; count += 1) recorder.add('client', 2);
    wait(20);
    recorder.add('gateway', 7);
    const adds = parseTrace(recorder.since(0, [])).events.flatMap((event) =>
      event.kind === 'add' ? [[event.by, event.events]] : [],
    );
    expect(adds).toEqual([
      ['client', 2],
      ['client', 98],
      ['gateway', 7],
    ]);
  });

  it('detects a process pause', () => {
    const { recorder } = open();
    recorder.state(state(50));
    recorder.state(state(5_000));
    const lives = parseTrace(recorder.since(0, [])).events.filter(({ kind }) => kind === 'life');
    expect(lives.slice(1)).toEqual([
      { kind: 'life', at: 50, node: 'n1', is: 'paused' },
      { kind: 'life', at: 5_000, node: 'n1', is: 'running' },
    ]);
  });

  it('returns only new events, plus the node state on a first request', () => {
    const { recorder, kinds } = open();
    recorder.state(state(1));
    const { head } = parseTrace(recorder.since(0, ['n1', 'n2']));
    expect(head).toMatchObject({ start: START, nodes: ['n1', 'n2'], by: 'n1' });
    expect(kinds(head.next)).toEqual([]);
    for (let at = 1_000; at < 2_200_000; at += 100) recorder.record(heartbeat(at));
    const known = kinds();
    expect(known.length).toBeLessThanOrEqual(2_001);
    expect(known).toEqual(['state', ...Array<string>(known.length - 1).fill('received')]);
    // The state is also included after a gap.
    expect(kinds(head.next)).toEqual(known);
    // Sequence numbers keep increasing across restarts.
    const later = new Recorder({ node: 'n1', start: START, now: () => 6_000_000 });
    expect(parseTrace(later.since(head.next!, [])).events).toHaveLength(1);
  });
});

describe('trace file', () => {
  const failures: unknown[] = [];
  const options = (path: string, more: Partial<TraceFileOptions> = {}): TraceFileOptions => ({
    path,
    node: 'n1',
    now: () => START,
    onFailure: (error) => void failures.push(error),
    ...more,
  });
  const note = (at: number): TraceEvent => ({ kind: 'note', at, text: 'x'.repeat(100) });

  it('resumes after a crash and records the crash time', () =>
    withTempDir(async (folder) => {
      const path = join(folder, 'trace');
      const first = await openTraceFile(options(path));
      first.add(note(1));
      await first.close();
      await appendFile(path, '{"kind":"sta');
      const crashed = new Date(START + 2_000);
      await utimes(path, crashed, crashed);
      const second = await openTraceFile(options(path, { now: () => START + 9_000 }));
      expect(second.start).toBe(START);
      second.add(note(9_000));
      await second.close();
      const { events } = parseTrace(await readFile(path, 'utf8'));
      expect(events).toEqual([note(1), { kind: 'life', at: 2_000, node: 'n1', is: 'down' }, note(9_000)]);
      expect((await stat(path)).mode & 0o777).toBe(0o600);
    }));

  it('rotates when full and retains the previous file', () =>
    withTempDir(async (folder) => {
      const path = join(folder, 'trace');
      for (let at = 0; at < 5; at += 1) {
        const file = await openTraceFile(options(path, { bytesMax: 600 }));
        file.add(note(at));
        await file.close();
      }
      const notes = async (name: string) =>
        parseTrace(await readFile(name, 'utf8')).events.flatMap((event) =>
          event.kind === 'note' ? [event.at] : [],
        );
      const before = await notes(`${path}.1`);
      const now = await notes(path);
      expect([...before, ...now]).toEqual([0, 1, 2, 3, 4].slice(-before.length - now.length));
      expect((await stat(path)).size).toBeLessThanOrEqual(600);
    }));

  it('rejects a file that is not a trace and reports write failures', () =>
    withTempDir(async (folder) => {
      const path = join(folder, 'important');
      await writeFile(path, 'do not lose this\n');
      expect(await codeOfPromise(openTraceFile(options(path)))).toBe('option-malformed');
      expect(await readFile(path, 'utf8')).toBe('do not lose this\n');
      expect(await codeOfPromise(openTraceFile(options(join(folder, 'no', 'such'))))).toBe(
        'option-malformed',
      );
      const file = await openTraceFile(options(join(folder, 'trace')));
      expect(await codeOfPromise(openTraceFile(options(join(folder, 'trace'), { node: 'n2' })))).toBe(
        'option-malformed',
      );
      for (let count = 0; count < 40_000; count += 1) file.add(note(count));
      await until('the failure is reported', () => failures.length === 1);
      await file.close();
    }));
});
