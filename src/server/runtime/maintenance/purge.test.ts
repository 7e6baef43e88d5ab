import {
  SEGMENT_EVENTS,
  withLoneMember,
  type LoneMember,
} from '../../../../testutils/maintenance-sim/lone-member.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { eraseEvents } from '../../administration/erasure/service.ts';
import { versionsFrom } from '../../state/payloads.ts';

const SEGMENTS = 30;

/** Erases an event of each segment. Returns a function that counts the rewritten segments. */
async function beginPurge({ node, state, member, archiveSegments }: LoneMember): Promise<() => number> {
  await archiveSegments(SEGMENTS);
  const versions = versionsFrom(0, SEGMENTS).map((segment) => segment * SEGMENT_EVENTS + 7);
  await eraseEvents(node, { ranges: versions.map((version) => [version, version]), reason: 'request' });
  member.isDiskSlow = true;
  const countRewritten = () =>
    state.sealed.all().filter(({ payloads }) => payloads.some(({ descriptor }) => descriptor.erased)).length;
  while (countRewritten() === 0) await sleep(100);
  return countRewritten;
}

it('archives new segments during a long purge', async () => {
  const rewritten = await withLoneMember({ evicts: false }, async (lone) => {
    const countRewritten = await beginPurge(lone);
    await lone.archiveSegments(1);
    return countRewritten();
  });
  expect(rewritten).toBeLessThan(SEGMENTS / 2);
});

it('stops without waiting for the rest of a long purge', async () => {
  const rewritten = await withLoneMember({ evicts: false }, async (lone) => {
    const countRewritten = await beginPurge(lone);
    await lone.node.close();
    return countRewritten();
  });
  expect(rewritten).toBeLessThan(SEGMENTS / 2);
});
