import { readFileSync, writeFileSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { QedError } from '../../src/base/errors.ts';
import { agentOptions, qedUrlsOption, runSeries, type AgentFlags } from './flags.ts';

const table = { ...agentOptions(8100), ...qedUrlsOption } as const;
type Flags = Parameters<Parameters<typeof runSeries<typeof table>>[2]>[0];

it('follows successor logs and restarts at the latest one', () =>
  withTempDir(async (directory) => {
    const states = ['2026', '2027', '2028'].map((name) => join(directory, name));
    const files = states.map((state) => `${state}.json`);
    for (const state of states) await mkdir(state);
    const flagsOf = (at: number): object => ({
      qedUrls: `http://log-${at}:8800`,
      state: states[at],
      ...(at < 2 ? { 'successor-config': files[at + 1] } : {}),
    });
    for (const [at, file] of files.entries()) writeFileSync(file, JSON.stringify(flagsOf(at)));

    const alertsUrls = ['http://alerts/hook'];
    const first = { ...flagsOf(0), vkey: 'first', 'api-key': 'secret', alertsUrls } as unknown as Flags;
    const runs: (readonly [string | undefined, unknown, string | undefined])[] = [];
    /** Every log except the last closes immediately. */
    const run = ({ vkey, qedUrls, 'api-key': key }: Flags, next: AgentFlags | undefined) => {
      runs.push([vkey, qedUrls, key]);
      if (next) expect(next.alertsUrls).toEqual(alertsUrls);
      return Promise.resolve(next && `after ${vkey}`);
    };
    await runSeries(table, first, run);
    const last = ['after after first', ['http://log-2:8800'], 'secret'];
    expect(runs).toEqual([
      ['first', 'http://log-0:8800', 'secret'],
      ['after first', ['http://log-1:8800'], 'secret'],
      last,
    ]);
    expect(readFileSync(join(states[0]!, 'followed.vkey'), 'utf8')).toBe('after first\n');

    runs.length = 0;
    await runSeries(table, first, run);
    expect(runs).toEqual([last]);

    const same = { ...first, 'successor-config': files[0] };
    await expect(runSeries(table, same, run)).rejects.toBeInstanceOf(QedError);
  }));
