// Edits each field of exports and saved proofs, and verifies the result offline. An edit can turn
// a file into a proof of another statement, so the truth is computed for the reported statement.
import { readFileSync, writeFileSync } from 'node:fs';
import { parseVkey, type FileRequest, type Trust } from '../../src/client/index.ts';
import { decodeUtf8 } from '../../src/core/crypto/encoding.ts';
import { qed, qedClient } from './command-scenarios.ts';
import { documentEdits } from './edits.ts';
import { exportedEvents } from './exported.ts';
import { LABEL, type Log, NOW } from './logs.ts';
import {
  covers,
  digestOf,
  eventsOf,
  findEvent,
  judgeClaim,
  labelledOf,
  membershipOf,
  snapshotClaim,
  type Finding,
  type Scenario,
} from './scenario.ts';
import { eventClaim, policy, primitives } from './sdk-scenarios.ts';
import { createSelection } from './selection.ts';
import { createRun, isRejection, type Environment, type Violation } from './sweep.ts';
import { verifySaved } from '../fixtures/saved-proof.ts';

type Comparison = readonly [claim: unknown, truth: unknown];

export interface FileScenario extends Pick<Scenario, 'log'> {
  /** The SDK function. `qed verify` is run on the same files. */
  readonly operation: string;
  readonly variant: string;
  /** The command that writes the file, up to its path. */
  readonly save: string;
  readonly verifyFlags: readonly string[];
  readonly verify: (text: string, trust: Trust, log: Log) => Comparison | Promise<Comparison>;
}

function bundle(
  variant: string,
  command: string,
  { event, label }: { event?: string; label?: string } = {},
): FileScenario {
  const query: FileRequest = {
    now: NOW,
    eventDigest: event === undefined ? undefined : digestOf(event),
    label,
  };
  const verifyFlags = [...(event ? ['--event', event] : []), ...(label ? ['--label', label] : [])];
  return {
    operation: 'verifyFile',
    variant,
    save: ['client', command, ...verifyFlags, '--save'].join(' '),
    verifyFlags,
    verify(text, trust, log) {
      const proven = verifySaved(text, query, trust, primitives);
      const state = log.states.at(-1)!;
      if (proven.kind === 'membership') {
        const { exists, version, queryVersion } = proven;
        return [
          { exists, version, queryVersion },
          membershipOf(state, event!, Math.min(queryVersion, state.size - 1)),
        ];
      }
      if (proven.kind === 'label') {
        const { events, from, to } = proven;
        return [
          [events?.map(eventClaim), to < state.size],
          [labelledOf(state).filter(({ version }) => version >= from && version <= to), true],
        ];
      }
      if (proven.kind === 'receipt') {
        const { version, time } = findEvent(state, event!)!;
        return [
          [proven.from, proven.to, proven.time, proven.writer, proven.events[0]!.labels],
          [version, version, time, '', [LABEL]],
        ];
      }
      if (proven.kind !== 'snapshot' && proven.kind !== 'incremental') return [proven.kind, variant];
      const heads = proven.kind === 'snapshot' ? [proven.snapshot] : [proven.start, proven.snapshot];
      return [heads.every((snapshot) => covers({ log }, snapshotClaim(snapshot), 0)), true];
    },
  };
}

function exported(variant: string, flags: string, label?: string): FileScenario {
  return {
    operation: 'verifyFile',
    variant: `export of a ${variant}`,
    save: `search ${flags} --save`,
    verifyFlags: label ? ['--label', label] : [],
    verify(text, trust, { states }) {
      const proven = verifySaved(text, { now: NOW, label }, trust, primitives);
      if (proven.kind !== 'range' && proven.kind !== 'label') return [proven.kind, variant];
      const truth = eventsOf(
        states.at(-1)!,
        ({ version, hasLabel }) => (hasLabel || !label) && version >= proven.from && version <= proven.to,
      );
      return [
        [proven.eventCount, exportedEvents(text)],
        [truth.length, truth],
      ];
    },
  };
}

export const FILE_SCENARIOS: readonly FileScenario[] = [
  bundle('present', 'membership', { event: 'theft' }),
  bundle('absent', 'membership', { event: 'unknown' }),
  { ...bundle('label', 'search', { label: LABEL }), save: `search label:${LABEL} --order=desc --save` },
  {
    ...bundle('receipt', 'add', { event: 'refund' }),
    log: 'writable',
    save: `client add --event refund --label ${LABEL} --save-receipt`,
  },
  bundle('snapshot', 'get'),
  bundle('incremental', 'incremental --start=1 --end=6'),
  {
    operation: 'verifyFile',
    variant: 'tlog-proof',
    save: 'client membership --event theft --save-tlog-proof',
    verifyFlags: ['--event', 'theft'],
    verify(text, trust, { states }) {
      const proven = verifySaved(text, { eventDigest: digestOf('theft') }, trust, primitives);
      const event = findEvent(states.at(-1)!, 'theft')!;
      return [
        proven.kind === 'tlog-proof' && [proven.version, proven.time, proven.size],
        [event.version, event.time, states.at(-1)!.size],
      ];
    },
  },
  exported('range', '--system --since=2 --until=6'),
  exported('label query', `label:${LABEL}`, LABEL),
];

export async function sweepFile(environment: Environment, scenario: FileScenario): Promise<Violation[]> {
  const { context } = createRun(environment, scenario, 'fresh');
  const { log, directory: path } = context;
  const trust = { log: parseVkey(log.vkey), policy };
  const [command, ...args] = scenario.save.split(' ');
  await qedClient(context, [...args, path], command);
  const original = readFileSync(path);

  async function verify(bytes: Uint8Array): Promise<Finding | 'accepted' | 'rejected'> {
    writeFileSync(path, bytes);
    const [sdk, command] = await Promise.allSettled([
      Promise.resolve().then(() => scenario.verify(decodeUtf8(bytes)!, trust, log)),
      qed(context, ['client', 'verify', path, ...scenario.verifyFlags]),
    ]);
    if ([sdk, command].some((one) => one.status === 'rejected' && !isRejection(one.reason))) return 'crash';
    if (sdk.status === 'rejected') return command.status === 'rejected' ? 'rejected' : 'false success';
    return (
      judgeClaim(sdk.value[0], [sdk.value[1]]) ?? (command.status === 'rejected' ? 'rejected' : 'accepted')
    );
  }

  const honest = await verify(original);
  if (honest !== 'accepted') throw new Error(`the unedited file is not accepted: ${honest}`);
  const violations: Violation[] = [];
  for (const { name, apply } of documentEdits(original).filter(createSelection(environment.depth, 'file'))) {
    const finding = await verify(apply(original));
    if (finding !== 'accepted' && finding !== 'rejected') violations.push({ finding, detail: name });
  }
  return violations;
}
