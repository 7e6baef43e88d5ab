// `npm run bench restart -- --dir DIRECTORY [--baseline ROOT] [--events N] [--rounds N]
// [--memory SIZE]`: the time from `kill -9` at the worst moment until a node is ready, in this
// build and in another built checkout. The directory has `log` and `log-raft` of a stopped node, as
// `npm run bench search -- --parts tools --dir D` leaves them in `D/search-N`. Each build works on
// a copy.
//
// The worst moment is just before an image of the hyper tree replaces the last one. Each build
// appends at least `--events` at full speed, and is killed when its next image is complete. Every
// start then gets the images from before that one was begun, which hard links have preserved.
import assert from 'node:assert/strict';
import { cpSync, existsSync, linkSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { readImage } from '../../src/server/state/hyper-disk/image.ts';
import { INDEX_DIRECTORY, isTreeFile } from '../../src/server/state/hyper-disk/tree-files.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, describeMachine, elapsed, spread } from './machine.ts';
import {
  assertFullPage,
  BULK_CONNECTIONS,
  bulkRequests,
  BULK_EVENTS,
  startQed,
  type Qed,
} from './servers.ts';

const POLL_MS = 5;

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    dir: { type: 'string' },
    events: { type: 'string', default: '900000' },
    memory: { type: 'string' },
    rounds: { type: 'string', default: '3' },
  },
});
const count = z.coerce.number().int().positive();
const { baseline, dir, events, rounds } = z
  .object({ baseline: z.string().optional(), dir: z.string(), events: count, rounds: count })
  .parse(values);
const flags = values.memory === undefined ? [] : ['--memory', values.memory];

/** Tree files are never modified, only replaced. */
function linkTrees(from: string, to: string): void {
  rmSync(to, { recursive: true, force: true });
  mkdirSync(join(to, INDEX_DIRECTORY), { recursive: true });
  for (const name of readdirSync(from, { recursive: true, encoding: 'utf8' }).filter(isTreeFile))
    linkSync(join(from, name), join(to, name));
}

const IMAGES = ['image', join(INDEX_DIRECTORY, 'image')];
const inodesIn = (trees: string) =>
  IMAGES.map((name) => statSync(join(trees, name), { throwIfNoEntry: false })?.ino);

/** Leaves the earlier images in `saved`. Returns the size of the log and the rate of appends. */
async function crash(qed: Qed, trees: string, saved: string) {
  const before = await qed.size();
  let sent = 0;
  let isDone = false;
  function poll(): void {
    const now = inodesIn(trees);
    const then = inodesIn(saved);
    isDone ||= now[0] !== then[0] && sent >= events;
    if (isDone || now.join() === then.join() || existsSync(join(trees, 'image.next'))) return;
    // The image may have been completed just now. The next poll will tell.
    if (inodesIn(trees)[0] !== now[0]) return;
    try {
      linkTrees(trees, `${saved}.next`);
    } catch {
      // An obsolete leaf file was deleted meanwhile.
      return;
    }
    rmSync(saved, { recursive: true });
    renameSync(`${saved}.next`, saved);
  }
  function* requests(): Generator<Buffer> {
    for (const request of bulkRequests(qed, Infinity)) {
      if (isDone) return;
      sent += BULK_EVENTS;
      yield request;
    }
  }
  linkTrees(trees, saved);
  const timer = setInterval(poll, POLL_MS);
  const seconds = await sendAll(qed, BULK_CONNECTIONS, requests()).finally(() => clearInterval(timer));
  await qed.stop('SIGKILL');
  return { size: before + sent, rate: sent / seconds };
}

await withProcesses(async (processes, directory) => {
  console.log(`${describeMachine()}; median (minimum to maximum)`);
  const sides = [];
  const builds = { 'this build': {}, ...(baseline === undefined ? {} : { baseline: { build: baseline } }) };
  for (const [name, options] of Object.entries(builds)) {
    const path = join(directory, `copy-${sides.length}`);
    for (const suffix of ['', '-raft']) cpSync(join(dir, `log${suffix}`), path + suffix, { recursive: true });
    const qed = await startQed(processes, path, flags, options);
    const trees = join(path, 'hyper');
    const saved = `${path}-saved`;
    const { size, rate } = await crash(qed, trees, saved);
    const [hyper, index] = IMAGES.map(
      (image) => size - (readImage(join(saved, image), ({ version }) => version) ?? 0),
    );
    console.log(
      `${name}: killed at ${size} events, after appending ${rate.toFixed(0)}/s; ` +
        `replays ${hyper} into the hyper tree and ${index} into the label index`,
    );
    sides.push({ name, qed, trees, saved, size, seconds: [] as number[], cpu: [] as number[] });
  }
  for (let round = 0; round < rounds; round++) {
    for (const { qed, trees, saved, size, seconds, cpu } of round % 2 ? sides : sides.toReversed()) {
      linkTrees(saved, trees);
      seconds.push((await elapsed(qed.restart)) / 1_000);
      cpu.push(cpuSecondsOf(qed.pid()) ?? NaN);
      assert((await qed.size()) >= size, 'the node is ready without all acknowledged events');
      await assertFullPage(qed);
      await qed.stop('SIGKILL');
      assert(!IMAGES.some((image) => existsSync(join(trees, `${image}.damaged`))), 'an image was rejected');
    }
  }
  for (const { name, seconds, cpu } of sides)
    console.log(`${name}: ready after ${spread(seconds, 1)} s, with ${spread(cpu, 1)} s of CPU`);
  const [own, other] = sides.map(({ seconds }) => seconds);
  if (!other) return;
  console.log(
    `ratio ${spread(
      own!.map((one, round) => one / other[round]!),
      2,
    )}`,
  );
});
