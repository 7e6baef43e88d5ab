import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createClient } from '../../src/client/client.ts';
import { programArgs } from '../../testutils/e2e/harness/programs.ts';
import { withReceiver, type FeedLine } from '../../testutils/fixtures/feed-receiver.ts';
import { API_KEY, withTestServer } from '../../testutils/fixtures/test-server.ts';
import { seededRandom, testSeed } from '../../testutils/fixtures/random.ts';

const random = seededRandom(testSeed());

const KILLS = 8;
const EVENTS_PER_RUN = 600;

it(
  'delivers every event in order when killed repeatedly while the receiver fails',
  () =>
    withTestServer(async ({ url, vkey, directory }) => {
      const client = createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY });
      const logged: string[] = [];
      const received: unknown[] = [];
      /** Per batch, the number of events that the receiver already had. Negative for a gap. */
      const overlaps: number[] = [];
      let onBatch: (() => void) | undefined;
      let failures = 0;
      function respond(batch: FeedLine[]): number | undefined {
        overlaps.push(received.length - batch[0]!.version);
        const outcome = failures < 4 ? random.below(8) : 7;
        failures = outcome < 4 ? failures + 1 : 0;
        // Outcome 3 stores the batch and loses the response.
        if (outcome >= 3)
          for (const { version, event } of batch) if (version >= received.length) received.push(event);
        onBatch?.();
        return outcome < 4 ? [503, 429][outcome] : 200;
      }
      await withReceiver(respond, async (receiver) => {
        const flags = ['--cursor', join(directory, 'cursor'), '--post', receiver, '-e', url, '-k', API_KEY];
        const start = (...more: string[]) =>
          spawn(process.execPath, [...programArgs('qed'), 'feed', ...flags, ...more], {
            env: { ...process.env, XDG_CONFIG_HOME: directory },
            stdio: 'ignore',
            timeout: 60_000,
          });
        for (let run = 0; run < KILLS; run++) {
          const events = Array.from({ length: EVENTS_PER_RUN }, (_, i) => `${run}-${i}`);
          logged.push(...events);
          const child = start();
          let requestsLeft = 1 + random.below(4);
          onBatch = () => {
            if (--requestsLeft > 0 && received.length < logged.length) return;
            if (run % 2 === 0) child.kill('SIGKILL');
            else setTimeout(() => child.kill('SIGKILL'), random.below(20));
          };
          const [exit] = await Promise.all([once(child, 'exit'), client.addBulk(events)]);
          expect(exit).toEqual([null, 'SIGKILL']);
        }
        expect(await once(start('--once'), 'exit')).toEqual([0, null]);
      });
      expect(received).toEqual(logged);
      expect(overlaps.filter((count) => count < 0 || count > 500)).toEqual([]);
    }),
  180_000,
);
