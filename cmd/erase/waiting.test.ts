// How qed erase waits for the archive, and what it prints if the wait or the erasure ends early.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { sleep } from '../../src/core/base/sleep.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../testutils/fakes/log-transport.ts';
import { administrators, clientOf, withApi } from '../../testutils/fixtures/api-client.ts';
import { runCommand, type RunResult } from '../../testutils/fixtures/run-client.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { eraseCommand } from './erase.ts';

const BEHIND = { archived: false, revertible: true };
const PURGING = { archived: false, revertible: false, purge: { done: 9, total: 9 } };
const DONE = { archived: true };

interface Script {
  /** The status in the erasure's response (0) and in each poll. Undefined makes the poll fail. */
  readonly statusAt: (poll: number) => object | undefined;
  /** Ctrl-C is pressed during the first request whose URL contains this. */
  readonly interruptsAt?: string;
}

/** The log has one event of Ann in each of two tenants. */
async function erase(flags: string, { statusAt, interruptsAt }: Script): Promise<RunResult> {
  let result: RunResult | undefined;
  await withApi({ api: { access: administrators('admin') } }, async (api) => {
    const client = clientOf(api, { apiKey: 'admin' });
    const { version } = await client.add('ann', { tenant: 'acme' });
    await client.add('ann', { tenant: 'globex' });
    const inject = injectTransport(api.app);
    let polls = 0;
    let isInterrupted = false;
    const transport: typeof inject = async (...request) => {
      const [, url, , , signal] = request;
      if (interruptsAt !== undefined && url.includes(interruptsAt) && !isInterrupted)
        isInterrupted = process.emit('SIGINT');
      signal.throwIfAborted();
      if (url.includes('/erasures/archive')) {
        const status = statusAt(++polls);
        return status ? jsonResponse(200, status) : jsonResponse(200, 'starting');
      }
      const response = await inject(...request);
      if (!url.includes('/erasures?')) return response;
      return jsonResponse(201, {
        ...(JSON.parse(Buffer.from(response.bytes).toString()) as object),
        ...statusAt(0),
      });
    };
    // Pauses are skipped, but not the longer timeouts of requests.
    const network = {
      transport,
      sleep: (ms: number, signal?: AbortSignal) => (ms <= 2_000 ? Promise.resolve() : sleep(ms, signal)),
    };
    const line = `erase -k admin --vkey ${api.node.identity.signer.vkey} --reason r ${flags.replace('FIRST', `${version}`)}`;
    result = await runCommand(eraseCommand, line.split(' '), { network });
  });
  return result!;
}

describe.each(['--version FIRST --tenant acme', '--query ann --tenant acme --yes'])('%s', (flags) => {
  it('waits as long as a sweep advances, and shows it', async () => {
    const statusAt = (swept: number) =>
      swept === 40 ? DONE : { ...PURGING, purge: { ...PURGING.purge, swept } };
    const { exitCode, err } = await erase(flags, { statusAt });
    expect([exitCode, err]).toEqual([0, expect.stringContaining('has examined 32 leftover objects')]);
  });

  it.each(['', ' --wait 600'])('waits for a node that is away for two minutes%s', async (wait) => {
    const statusAt = (poll: number) =>
      poll === 0 ? BEHIND : poll <= 60 ? undefined : poll < 70 ? PURGING : DONE;
    const { exitCode, err } = await erase(flags + wait, { statusAt });
    expect([exitCode, err.match(/Still waiting/g)]).toEqual([0, ['Still waiting']]);
  });

  it.each([
    [BEHIND, /unknown whether the erasure has reached the archive: unexpected response.*run qed status/],
    [PURGING, /a restore applies it, but may still have the payloads: unexpected response/],
  ])('says only what is still known of %j once the node stays away', async (last, expected) => {
    const { exitCode, out } = await erase(flags, { statusAt: (poll) => (poll === 0 ? last : undefined) });
    expect([exitCode, out]).toEqual([2, expect.stringMatching(expected)]);
    expect(out).not.toContain('undo');
  });

  it('prints what it has erased if the wait is interrupted', async () => {
    const { exitCode, out } = await erase(flags, {
      statusAt: () => PURGING,
      interruptsAt: '/erasures/archive',
    });
    expect([exitCode, out]).toEqual([2, expect.stringMatching(/^Erased 1 .*the wait was interrupted/s)]);
  });
});

it('stops between two requests, counts what it has erased, and saves no proof', () =>
  withTempDir(async (directory) => {
    const flags = `--query ann --yes --save ${join(directory, 'proof')}`;
    const { exitCode, out } = await erase(flags, { statusAt: () => DONE, interruptsAt: '/erasures?' });
    expect(out).toMatch(/^Erased 1 payload .*stopped with 1 previewed payload left.*no proof was saved/s);
    expect(out).toContain('Incomplete: the command was interrupted.');
    expect([exitCode, readdirSync(directory)]).toEqual([2, []]);
  }));
