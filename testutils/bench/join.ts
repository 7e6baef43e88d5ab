// `npm run bench join -- [--events N]`: the CPU time of a restore and of a join from a state
// snapshot, against a replay of the same archive. Exits with 1 if a target is missed. Each figure
// includes about a second for the start of its process, which dominates in a small log.
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { parseManifest } from '../../src/server/archive/manifest.ts';
import { MANIFEST } from '../../src/server/archive/object-names.ts';
import { SEGMENT_LENGTH } from '../../src/server/storage/sealed/object.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { until } from '../fixtures/wait-until.ts';
import { cpuSecondsOf, describeMachine, measure, report } from './machine.ts';
import { fillTo, startQed } from './servers.ts';

const RATIO_MAX = 0.2;
const PUBLISH_MS = 30 * 60_000;

const { values } = parseArgs({ options: { events: { type: 'string', default: '2000000' } } });
const events = z.coerce.number().int().min(SEGMENT_LENGTH).parse(values.events);

await withProcesses(async (processes, directory) => {
  console.log(`${describeMachine()}, ${events} events`);
  const archive = join(directory, 'archive');
  const flags = ['--memory', '1G'];
  const qed = await startQed(processes, join(directory, 'log'), flags);
  await fillTo(qed, events);
  // The archive is added last, so that its only snapshot covers the whole log.
  await qed.stop('SIGTERM');
  flags.push('--archive', archive);
  await qed.restart();
  const manifest = join(archive, MANIFEST);
  const isPublished = () =>
    existsSync(manifest) && parseManifest(readFileSync(manifest)).snapshots.length > 0;
  await until('the snapshot is published', isPublished, PUBLISH_MS);

  async function restore(path: string, ...more: string[]): Promise<number> {
    const args = ['archive', 'restore', '--from', archive, '--trust', qed.vkey, '-p', join(directory, path)];
    const { text, cpu, stdout } = await measure(qed.run([...args, ...more]), events);
    assert(!stdout.includes('skipped a state snapshot'), stdout);
    console.log(`${['restore', ...more].join(' ')}: ${text}`);
    return cpu;
  }

  const replayCpu = await restore('replayed', '--replay');
  function compare(name: string, cpu: number): void {
    const ratio = cpu / replayCpu;
    report(
      `CPU of ${name} against a replay: ${ratio.toFixed(2)}`,
      `at most ${RATIO_MAX}`,
      ratio <= RATIO_MAX,
    );
  }

  compare('a restore', await restore('restored'));
  const member = ['--join-addr', `127.0.0.1:${qed.mgmtPort}`, '-y', join(directory, 'log/log_key.pem')];
  for (const [name, source] of [
    ['a join', ['--bootstrap-from', archive]],
    ['a join with --cache-size', ['--archive', archive, '--cache-size', '128M']],
  ] as const) {
    const path = join(directory, source[0].slice(2) + '-member');
    const joined = await startQed(processes, path, ['--memory', '1G', ...member, ...source]);
    assert((await joined.size()) >= events);
    compare(name, cpuSecondsOf(joined.pid()) ?? NaN);
  }
});
