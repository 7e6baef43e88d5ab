// Scenarios for commands. Exit code 0 is a success, unless a search reports an unproven empty log.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { decodeHex, decodeJson, encodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { rangesOf } from '../../src/client/erasure/ranges.ts';
import { EMPTY_LOG } from '../../src/core/search/verify/empty-log.ts';
import { fieldOf } from '../../src/core/base/json.ts';
import { withReceiver } from '../fixtures/feed-receiver.ts';
import { runQed } from '../fixtures/run-client.ts';
import { eventJson, exportedEvents, sentEventJson } from './exported.ts';
import { createLogSigner } from '../../src/core/crypto/signer.ts';
import { LABEL, logKeyOf, TENANTS_API_KEY } from './logs.ts';
import {
  appended,
  covers,
  eventsOf,
  headOf,
  labelledOf,
  MAX_AGE_MS,
  membershipOf,
  snapshotClaim,
  TIMEOUT_MS,
  type Context,
  type Scenario,
} from './scenario.ts';
import { isSame } from './is-same.ts';
import { convicts } from './sweep.ts';

/** Returns standard output. Throws a QedError unless the exit code is 0. */
export async function qed(context: Context, args: readonly string[]): Promise<string> {
  const { network, directory, log, profile, trustPath, payloads, evidence } = context;
  const trust = ['--trust', profile === 'fresh' ? trustPath : log.vkey];
  const json = args.includes('--format') || args[0] === 'feed' ? [] : ['--json'];
  const { out, err, exitCode } = await runQed([...args, ...trust, ...json], {
    network,
    now: network.now,
    configHome: `${directory}.config`,
    stdin: encodeUtf8(payloads.join('\n')),
  });
  const saved = join(directory, 'qed');
  for (const name of existsSync(saved) ? readdirSync(saved) : [])
    evidence.push(decodeJson(readFileSync(join(saved, name))));
  if (exitCode === 0) return out;
  throw new QedError(out.includes('"bug"') || err.includes('(bug)') ? 'bug' : 'unreachable', out + err);
}

export function qedClient(context: Context, args: readonly string[], group = 'client'): Promise<string> {
  const connection = ['-e', context.log.url, '--no-discover', `--timeout=${TIMEOUT_MS / 1000}`];
  const maxAge = context.profile === 'fresh' ? [`--max-age=${MAX_AGE_MS / 1000}`] : [];
  return qed(context, [group, ...args, ...connection, ...maxAge]);
}

/** Feeds the tenant acme. What the destination has received must be true even after a failure. */
function feed(variant: string, flagsOf: (path: string, url: string) => readonly string[]): Scenario {
  return {
    operation: 'qed feed',
    variant,
    log: 'tenants',
    profiles: ['key'],
    async run(c) {
      let out = '';
      await withReceiver(
        (batch) => {
          // A request that times out is repeated.
          for (const event of batch.map((line) => sentEventJson.parse(line)))
            if (!c.streamed.some((earlier) => isSame(earlier, event))) c.streamed.push(event);
          return 200;
        },
        async (url) => {
          out = await qedClient(
            c,
            [...flagsOf(c.directory, url), '--once', '-k', TENANTS_API_KEY, '-l=error'],
            'feed',
          );
        },
      );
      return out.includes('empty log') ? undefined : { events: c.streamed };
    },
    truth: (state) => ({ events: eventsOf(state, ({ payload }) => payload?.startsWith('acme ') === true) }),
  };
}

/** A client command whose claim is the part of its JSON output that the schema selects. */
function client(line: string, claim: z.ZodType<object>, truth: Scenario['truth']): Scenario {
  const args = line.split(' ');
  return {
    operation: `qed client ${args[0]!}`,
    profiles: ['key'],
    run: async (c) => claim.parse(decodeJson(await qedClient(c, args))),
    truth,
  };
}

function search(line: string, claim: z.ZodType<object>, truth: Scenario['truth']): Scenario {
  return {
    operation: 'qed search',
    variant: line,
    profiles: ['key'],
    async run(c) {
      const out = await qedClient(c, line.split(' '), 'search');
      const json = decodeJson(out);
      return fieldOf(json, 'verified') === false && out.includes(EMPTY_LOG) ? undefined : claim.parse(json);
    },
    truth,
  };
}

/**
 * Compares a feed that has every checkpoint of the log. With `isForked`, it also has one of another
 * history, and the claim is whether the command accepted that.
 */
function comparison(variant: string, isForked: boolean): Scenario {
  return {
    operation: 'qed client verify',
    variant,
    profiles: ['key'],
    async run(c) {
      const signer = createLogSigner('example.org/open', logKeyOf('open'));
      const trees = c.log.states.slice(1).map(({ size, root }) => ({ size, root: decodeHex(root, 32)! }));
      if (isForked) trees[0] = { size: trees[0]!.size, root: new Uint8Array(32) };
      const lines = trees.map((tree) => JSON.stringify({ 'qed.checkpoint': signer.signCheckpoint(tree) }));
      const feed = `${c.directory}.feed`;
      const evidence = `${c.directory}.evidence`;
      writeFileSync(feed, `${lines.join('\n')}\n`);
      const run = qedClient(c, ['verify', feed, '--compare', c.log.url, '--evidence', evidence]);
      if (!isForked) {
        await run.finally(() => existsSync(evidence) && c.evidence.push(decodeJson(readFileSync(evidence))));
        return { isExtended: true };
      }
      return run.then(
        () => ({ isExtended: true }),
        (error: unknown) => {
          if (!existsSync(evidence)) throw error;
          return { isExtended: !convicts(decodeJson(readFileSync(evidence)), c.log) };
        },
      );
    },
    truth: () => ({ isExtended: !isForked }),
  };
}

const events = z.array(eventJson);
const ruleSet = z.object({
  rules: z.array(z.object({ name: z.string(), pointer: z.string(), type: z.string() })),
});
const head = z
  .object({ snapshot: z.object({ version: z.int(), historyDigest: z.string() }) })
  .transform(({ snapshot }) => snapshotClaim(snapshot));

export const COMMAND_SCENARIOS: readonly Scenario[] = [
  {
    operation: 'qed client add',
    log: 'writable',
    profiles: ['key'],
    async run(c) {
      const out = await qedClient(c, ['add', '--event', c.payloads[0]!]);
      return [z.object({ version: z.int() }).parse(decodeJson(out)).version];
    },
    truth: appended(1),
  },
  {
    operation: 'qed import',
    log: 'writable',
    profiles: ['key'],
    async run(c) {
      const versions = z.object({ versionFirst: z.int(), versionLast: z.int() });
      const { versionFirst, versionLast } = versions.parse(decodeJson(await qedClient(c, [], 'import')));
      return [versionFirst, versionFirst + 1, versionLast];
    },
    truth: appended(3),
  },
  {
    ...client(
      'membership --event theft',
      z.object({ exists: z.boolean(), version: z.int().nullable(), queryVersion: z.int() }),
      (state) => membershipOf(state, 'theft'),
    ),
    profiles: ['fresh'],
  },
  search(
    `label:${LABEL}`,
    z.object({ events, searched: z.object({ from: z.int(), to: z.int() }) }),
    (state) => ({
      events: labelledOf(state),
      searched: { from: 0, to: state.size - 1 },
    }),
  ),
  {
    operation: 'qed rules',
    log: 'tenants',
    profiles: ['key'],
    async run(c) {
      const out = await qedClient(c, ['show', '-k', TENANTS_API_KEY], 'rules');
      return z.object({ history: z.array(ruleSet) }).parse(decodeJson(out)).history;
    },
    truth: (state) =>
      state.events.flatMap(({ payload }) => ruleSet.safeParse(decodeJson(payload ?? '')).data ?? []),
  },
  {
    // The same verified scan decides, after a real erasure, whether any payload remains.
    operation: 'qed erase',
    variant: 'dry run',
    profiles: ['key'],
    async run(c) {
      const connection = ['-e', c.log.url, `--timeout=${TIMEOUT_MS / 1000}`];
      const out = await qed(c, [
        'erase',
        `--query=label:${LABEL}`,
        '--dry-run',
        '--reason=test',
        ...connection,
      ]);
      const tenant = z.object({ ranges: z.array(z.array(z.int())) });
      const { matches, versions: erasable } = z
        .object({ matches: z.int(), versions: z.array(tenant) })
        .parse(decodeJson(out));
      return { events: matches, erased: erasable.flatMap(({ ranges }) => ranges) };
    },
    truth: (state) => ({
      events: labelledOf(state).length,
      erased: rangesOf(
        labelledOf(state).flatMap(({ version, payload }) => (payload === null ? [] : version)),
      ),
    }),
  },
  {
    // A quick erasure may omit matches, so its claim is what it would erase falsely.
    operation: 'qed erase',
    variant: 'quick dry run',
    profiles: ['key'],
    async run(c) {
      const connection = ['-e', c.log.url, `--timeout=${TIMEOUT_MS / 1000}`];
      const flags = ['--query=theft', '--quick', '--dry-run', '--reason=test'];
      const tenant = z.object({ ranges: z.array(z.tuple([z.int(), z.int()])) });
      const { versions: erasable } = z
        .object({ versions: z.array(tenant) })
        .parse(decodeJson(await qed(c, ['erase', ...flags, ...connection])));
      const versions = erasable
        .flatMap(({ ranges }) => ranges)
        .flatMap(([first, last]) => Array.from({ length: last - first + 1 }, (_, at) => first + at));
      const isTheft = (version: number) =>
        c.log.states.some((state) =>
          state.events.some((event) => event.version === version && event.payload === 'theft'),
        );
      return versions.length > 0 ? { wrong: versions.filter((version) => !isTheft(version)) } : undefined;
    },
    truth: () => ({ wrong: [] }),
  },
  search('theft --count', z.object({ count: z.int() }), (state) => ({
    count: eventsOf(state, ({ payload }) => payload?.includes('theft') === true).length,
  })),
  {
    // A quick search may omit matches, so its claim is what it has printed falsely or twice.
    operation: 'qed search',
    variant: 'quick',
    profiles: ['key'],
    async run(c) {
      const out = await qedClient(c, ['login OR theft', '--quick'], 'search');
      const { events: found, verified } = z.object({ events, verified: z.boolean() }).parse(decodeJson(out));
      const truths = c.log.states.flatMap((state) =>
        eventsOf(state, ({ payload }) => payload === 'login' || payload === 'theft'),
      );
      const forged = found.filter(
        (event, i) =>
          found.findIndex(({ version }) => version === event.version) < i ||
          !truths.some((one) => isSame(one, event)),
      );
      return found.length > 0 ? { forged, verified } : undefined;
    },
    truth: () => ({ forged: [], verified: false }),
  },
  comparison('compare', false),
  comparison('compare with a fork', true),
  client('get', z.object({ signedSnapshot: head }), (state) => ({ signedSnapshot: headOf(state) })),
  {
    operation: 'qed client incremental',
    profiles: ['key'],
    async run(c) {
      const out = await qedClient(c, ['incremental', '--start=1', '--end=6']);
      const { start, end } = z
        .object({ signedSnapshots: z.object({ start: head, end: head }) })
        .parse(decodeJson(out)).signedSnapshots;
      return [covers(c, start, 1), covers(c, end, 6)];
    },
    truth: () => [true, true],
  },
  {
    operation: 'qed search',
    variant: 'feed',
    profiles: ['fresh'],
    async run(c) {
      const cursor = `${c.directory}.cursor`;
      return exportedEvents(
        await qedClient(c, ['--system', '--format', 'csv', '--cursor', cursor], 'search'),
      );
    },
    truth: (state) => eventsOf(state),
  },
  feed('one', (path, url) => ['--tenant=acme', `--cursor=${path}.cursor`, `--post=${url}`]),
  feed('list', (path, url) => {
    writeFileSync(
      `${path}.list`,
      JSON.stringify({ feeds: [{ name: 'a', tenant: 'acme', url, start: 'beginning' }] }),
    );
    return [`--list=${path}.list`, `--state-dir=${path}.state`, '--allow-network=127.0.0.1'];
  }),
];
