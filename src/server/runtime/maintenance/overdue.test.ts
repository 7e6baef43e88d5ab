// When a real node's duties are overdue, in virtual time. The second tier has more failures.
import { LOCK_END } from '../../../../testutils/fakes/memory-object-store.ts';
import { SEGMENT_EVENTS } from '../../../../testutils/maintenance-sim/lone-member.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { setRetention } from '../../administration/retention/service.ts';
import { DUTIES } from '../duties.ts';
import {
  archiveExpiring,
  CASES,
  DAY_MS,
  erase,
  health,
  inject,
  jump,
  MINUTE_MS,
  PUBLISH_MS,
  refuse,
  SECOND_MS,
  testEveryDuty,
  to,
  toBucket,
  until,
  watch,
  withNode,
} from './overdue.suite.ts';

it('has a case for every duty', () => {
  const tested = new Set([...Object.values(CASES).map(({ duty }) => duty), 'backlog']);
  expect(tested).toEqual(new Set(Object.keys(DUTIES)));
});

testEveryDuty(['refuses']);

it('fails about two minutes after the bucket of an idle log has stopped responding', () =>
  withNode({}, async (lone) => {
    await lone.archiveSegments(1);
    let hasChecked = false;
    inject(lone, to('get', 'manifest'), () => Promise.resolve(void (hasChecked = true)));
    await sleep(MINUTE_MS);
    hasChecked = false;
    await until(() => hasChecked);
    inject(lone, toBucket, (ended) => ended);
    expect(await watch(lone, 120 * SECOND_MS)).toEqual(['']);
    await sleep(PUBLISH_MS + SECOND_MS);
    expect(await health(lone)).toEqual(['upload-overdue']);
  }));

describe('a duty that has nothing to do, or waits', () => {
  it('passes for an empty log', () =>
    withNode({}, async (lone) => expect(await watch(lone, 90 * MINUTE_MS)).toEqual([''])));

  it('names only the upload during a long outage of an idle log', () =>
    withNode({}, async (lone) => {
      await archiveExpiring(lone);
      inject(lone, toBucket, refuse);
      expect(await watch(lone, 90 * MINUTE_MS)).toEqual(['', 'upload-overdue']);
    }));

  it('passes while a legal hold keeps expired payloads', () =>
    withNode({}, async (lone) => {
      await archiveExpiring(lone);
      await setRetention(lone.node, { hold: true });
      await jump(lone, 2 * DAY_MS);
      expect(await watch(lone, 30 * MINUTE_MS)).toEqual(['']);
      expect(lone.bucket.place.findIntact(1)).toBeDefined();
    }));

  it('passes while Object Lock keeps erased and expired payloads', () =>
    withNode({}, async (lone) => {
      await archiveExpiring(lone);
      for (const name of lone.bucket.content.keys())
        if (name.startsWith('payloads/')) lone.bucket.locked.add(name);
      await erase(lone, 1);
      expect(await watch(lone, 30 * MINUTE_MS)).toEqual(['']);
      await jump(lone, 2 * DAY_MS);
      expect(await watch(lone, 30 * MINUTE_MS)).toEqual(['']);
      expect(lone.archive.writer.locks?.until).toBe(LOCK_END);
    }));

  it('passes while a scrub that would fail waits for its schedule', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(2);
      inject(lone, to('get', 'entries/'), refuse);
      await jump(lone, 10 * DAY_MS);
      expect(await watch(lone, 90 * MINUTE_MS)).toEqual(['']);
    }));

  it('counts from the election, however long the node has followed', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(2);
      inject(lone, toBucket, refuse);
      await until(() => lone.node.duties.isOverdue('upload'));
      lone.log.depose();
      await sleep(MINUTE_MS);
      expect(await watch(lone, 90 * MINUTE_MS)).toEqual(['']);
      lone.log.elect();
      expect(await watch(lone, MINUTE_MS)).toEqual(['']);
      await sleep(2 * PUBLISH_MS);
      expect(await health(lone)).toEqual(['upload-overdue']);
    }));
});

describe('long work that advances', () => {
  const slowly = (ms: number) => () => sleep(ms);

  it('passes during the upload of a large backlog over a slow link', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(1);
      inject(lone, to('create', ''), slowly(50 * SECOND_MS));
      await lone.append(8 * SEGMENT_EVENTS);
      expect(await watch(lone, 4 * MINUTE_MS)).toEqual(['']);
      expect(lone.archive.pollProgress().size).toBe(SEGMENT_EVENTS);
    }));

  it('passes during a long erasure in the archive, despite two hiccups', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(24);
      inject(lone, to('get', 'payloads/'), slowly(45 * SECOND_MS));
      await erase(lone, ...Array.from({ length: 24 }, (_, at) => at * SEGMENT_EVENTS));
      for (let hiccup = 0; hiccup < 2; hiccup++) {
        expect(await watch(lone, 11 * MINUTE_MS)).toEqual(['']);
        // Each rewritten segment is a success, which ends the last failure.
        expect(lone.node.duties.report().retrying).toEqual([]);
        const slow = lone.bucket.beforeRequest!;
        lone.bucket.beforeRequest = (call) => (to('getRange', 'payloads/')(call) ? refuse() : slow(call));
        await until(() => lone.node.duties.report().retrying.length > 0);
        lone.bucket.beforeRequest = slow;
      }
      expect(await watch(lone, 2 * MINUTE_MS)).toEqual(['']);
      expect(lone.archive.pollProgress().purged).toBeLessThan(lone.state.balloon.size);
    }));

  it('passes during a long purge of the disk', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(24);
      await erase(lone, ...Array.from({ length: 24 }, (_, at) => at * SEGMENT_EVENTS));
      inject(lone, to('disk', 'segments'), slowly(20 * SECOND_MS));
      expect(await watch(lone, 12 * MINUTE_MS)).toEqual(['']);
      expect(lone.state.maintenance.needsPurge).toBe(true);
    }));

  it('passes during a scrub that takes hours', () =>
    withNode({}, async (lone) => {
      await lone.archiveSegments(8);
      let reads = 0;
      // With the skipped time, each read takes 20 minutes.
      inject(lone, to('get', 'checkpoints/'), () => (reads++, sleep(2 * MINUTE_MS)));
      await jump(lone, 31 * DAY_MS);
      expect(await watch(lone, 90 * MINUTE_MS)).toEqual(['']);
      expect(reads).toBe(5);
    }));
});

it('fails once events have waited a quarter of an hour for witnesses', () =>
  withNode({}, async (lone) => {
    await lone.archiveSegments(1);
    lone.member.stuckCheckpoint = lone.node.reader.latest().signedSnapshot.checkpoint;
    await lone.append(1);
    expect(await watch(lone, 15 * MINUTE_MS)).toEqual(['']);
    await sleep(MINUTE_MS);
    expect(await health(lone)).toEqual(['backlog-overdue']);
    lone.member.stuckCheckpoint = undefined;
    await sleep(2 * PUBLISH_MS);
    expect(await health(lone)).toEqual([]);
  }));

it('does not take a round that waits for the checkpoint of an erasure for a success', () =>
  withNode({}, async (lone) => {
    await lone.archiveSegments(1);
    lone.member.stuckCheckpoint = lone.node.reader.latest().signedSnapshot.checkpoint;
    await erase(lone, 0);
    inject(lone, toBucket, refuse);
    await sleep(2.5 * MINUTE_MS);
    expect(await watch(lone, 2 * MINUTE_MS)).toEqual(['upload-overdue']);
  }));

it('fails while expiry is due without a quorum', () =>
  withNode({}, async (lone) => {
    await archiveExpiring(lone);
    lone.log.depose();
    await jump(lone, 2 * DAY_MS);
    await watch(lone, DUTIES.purge.limitMs);
    expect(await health(lone)).toContain('purge-overdue');
  }));

describe("the bucket's clock", () => {
  it.each([
    [8, ['the clock is 8 minutes ahead of that of memory']],
    [-4, ['the clock is 4 minutes behind that of memory']],
    [2, []],
  ])('judges a node that is %d minutes ahead', (minutes, messages) =>
    withNode({}, async (lone) => {
      lone.bucket.aheadMs = -minutes * MINUTE_MS;
      await sleep(MINUTE_MS + SECOND_MS);
      expect(lone.archive.warnings().map(({ message }) => message)).toEqual(messages);
      expect(await health(lone)).toEqual(messages.map(() => 'clock-differs'));
      lone.bucket.aheadMs = 0;
      await sleep(MINUTE_MS + SECOND_MS);
      expect(await health(lone)).toEqual([]);
    }),
  );

  it('does not take a slow response for a wrong clock', () =>
    withNode({}, async (lone) => {
      inject(lone, to('time', ''), () => sleep(5 * MINUTE_MS));
      await sleep(7 * MINUTE_MS);
      expect(await health(lone)).toEqual([]);
    }));
});
