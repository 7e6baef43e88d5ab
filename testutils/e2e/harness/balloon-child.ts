// Crash-test child process. Appends seeded records to an on-disk log and prints each
// acknowledgement. The hyper tree has a tiny memory budget and writes images often, so most kills
// interrupt a write. Arguments: directory, seed, maximum batch size.
import { join } from 'node:path';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { encodeHex } from '../../../src/core/crypto/encoding.ts';
import { openStateMachine } from '../../../src/server/state/open-state-machine.ts';
import { openLevelStore } from '../../../src/server/storage/level.ts';
import { hyperOnDisk } from '../../../src/server/state/hyper-disk/open-hyper.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { applyRecord, payloadRequest } from '../../fixtures/records.ts';
import { TABLES } from '../../../src/server/administration/tables.ts';
import { nodeDisk } from '../../../src/server/storage/disk.ts';
import { diskFiles } from '../../../src/server/storage/segments/disk-files.ts';
import { erasureRequest } from '../../fixtures/test-state.ts';

const [directory, seed, eventsMax] = process.argv.slice(2);
if (directory === undefined) throw new Error('usage: balloon-child DIRECTORY SEED EVENTS_MAX');

const store = await openLevelStore(join(directory, 'db'));
const log = await openStateMachine({
  tables: TABLES,
  store,
  files: diskFiles(nodeDisk, join(directory, 'segments')),
  hash: nativeHash,
  openHyper: hyperOnDisk(join(directory, 'hyper'), 6_666, {
    movedLeaves: 200,
    imageAfter: [100, 100],
    imageAtClose: 0,
    diskMs: 0,
    retryMs: 0,
  }),
  onEvent(event) {
    if (event.kind !== 'rebuilding') process.stdout.write(`error ${JSON.stringify(event)}\n`);
  },
});
const random = seededRandom(Number(seed));
process.stdout.write(`open ${log.balloon.size}\n`);
for (;;) {
  if (log.maintenance.needsPurge) await log.maintenance.removeErased();
  const events = Array.from({ length: 1 + random.below(Number(eventsMax)) }, () => random.bytes(40));
  const labels = events.map(() => ['all', `user:${random.below(1000)}`]);
  const { size } = log.balloon;
  const requests = [
    size > 0 && random.chance(0.1) ? erasureRequest(random.below(size)) : payloadRequest(events, { labels }),
  ];
  const { snapshot } = await applyRecord(log, log.position + 1, { time: Date.now(), requests });
  await log.flush({ durable: true });
  process.stdout.write(`done ${snapshot.version} ${encodeHex(snapshot.historyDigest)}\n`);
}
