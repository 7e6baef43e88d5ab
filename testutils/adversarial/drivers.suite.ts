// The invariant of adversarial.suite.ts, for the Go and Python SDKs.
import { fieldOf } from '../../src/core/base/json.ts';
import { verifySaved } from '../fixtures/saved-proof.ts';
import { decodeUtf8, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { sdks } from '../e2e/harness/sdks.ts';
import { driverScenarios } from './driver-scenarios.ts';
import { startDriver, type Driver } from './drivers.ts';
import { documentEdits } from './edits.ts';
import { LABEL, openLogs } from './logs.ts';
import { labelledOf } from './scenario.ts';
import { clientOf, eventClaim, policy } from './sdk-scenarios.ts';
import { createSelection, timeoutOf, type Depth } from './selection.ts';
import { createRun, isRejection, sweep, type Environment } from './sweep.ts';
import { describeUnless } from '../fixtures/prerequisites.ts';

export function driversSuite(depth: Depth): void {
  let environment: Environment;

  beforeAll(async () => {
    // Drivers use no files.
    environment = { depth, logs: await openLogs(), directory: '/dev/null' };
  });

  afterAll(() => environment.logs.close());

  const newContext = () => createRun(environment, {}, 'fresh').context;

  for (const sdk of sdks)
    describeUnless(sdk.missing)(`the ${sdk.name} SDK behind an adversarial proxy`, () => {
      let driver: Driver;
      beforeAll(async () => {
        driver = await startDriver(sdk);
      }, 120_000);
      afterAll(() => driver.close());

      for (const scenario of driverScenarios((...args) => driver.call(...args))) {
        const { operation, variant } = scenario;
        it.each(scenario.profiles)(
          `${operation}${variant === undefined ? '' : ` (${variant})`}, trust: %s`,
          async (profile) => {
            expect(await sweep(environment, scenario, profile)).toEqual([]);
          },
          timeoutOf(depth),
        );
      }
      if (sdk.name !== 'python') return;

      const save = async (query: object) =>
        String(fieldOf(await driver.call(newContext(), 'save', query), 'proof'));

      it.each(
        [
          [],
          [[LABEL]],
          [['qed:erasure']],
          [[LABEL], [LABEL]],
          [[LABEL], ['unused']],
          [[LABEL, LABEL]],
          [['unused', LABEL], [LABEL]],
        ].flatMap((labels) => [undefined, 0, 1].map((limit) => ({ labels, limit, order: 'desc' }))),
      )('exchanges saved proofs with the TypeScript SDK: %j', async (query) => {
        const context = newContext();
        const found = clientOf(context).findByLabel(query.labels, {
          limit: query.limit,
          keepProof: true,
        });
        const events = [];
        for await (const event of found) events.push(eventClaim(event));
        await driver.call(context, 'verify', { ...query, proof: await found.save() });
        expect(context.streamed).toEqual(events);
        const saved = await save(query);
        const trust = { log: parseVkey(context.log.vkey), policy };
        expect(verifySaved(saved, {}, trust)).toMatchObject({ kind: 'label' });
      });

      it('takes no false result from an edited proof', async () => {
        const query = { labels: [[LABEL]], order: 'desc' };
        const saved = encodeUtf8(await save(query));
        const events = labelledOf(environment.logs.byName.open.states.at(-1)!);
        const truth = { count: events.length, events };
        async function verify(bytes: Uint8Array) {
          const context = newContext();
          const result = await driver.call(context, 'verify', { ...query, proof: decodeUtf8(bytes) });
          return { ...result, events: context.streamed };
        }
        expect(await verify(saved)).toEqual(truth);
        for (const { name, apply } of documentEdits(saved).filter(createSelection(depth, 'file'))) {
          const result = await verify(apply(saved)).catch((error: unknown) => error);
          if (!isRejection(result)) expect([name, result]).toEqual([name, truth]);
        }
      });
    });
}
