// Opens the etcd engine: bootstraps the log, registers the node or resumes its registration.
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { RECORD_ROW_BYTES, recordId } from '../../state/applied-records.ts';
import { decodeLogItem } from '../../state/record.ts';
import { encodeHex, equalBytes, readU64, U64_BYTES } from '../../crypto/encoding.ts';
import { publicKeyOf } from '../../crypto/ed25519-node.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { type LastRecord } from '../../consensus/cluster-engine.ts';
import {
  deregister,
  registerInEtcd,
  findEpoch,
  inspectEtcd,
  type RegistrationOptions,
} from '../../consensus/etcd/registration.ts';
import { openEtcdEngine, type Registration, type EtcdConfig } from '../../consensus/etcd/etcd-engine.ts';
import { dataLossError } from '../../consensus/etcd/record-reader.ts';
import { QedError } from '../../base/errors.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { nodeDisk } from '../../storage/disk.ts';
import {
  etcdFolder,
  isRestored,
  readRegistration,
  restoredCannotJoin,
  writeRegistration,
  type StartupContext,
  type EngineOpener,
} from './data-directory.ts';
import { type Identity } from './identity.ts';
import { createByteMac } from './join-mac.ts';

type EtcdTarget = Pick<RegistrationOptions, 'etcd' | 'origin' | 'mac'>;

const PAUSE_MS = 1_000;
/** Length of the record id at the start of each row. */
const ID_BYTES = 16;

export async function prepareEtcd(context: StartupContext): Promise<EngineOpener> {
  const { path, etcd, self, identity, listen, beforeListening, state } = context;
  const { nodeKey } = identity;
  if (!etcd) throw new QedError('option-malformed', 'the etcd engine requires --etcd-endpoints');
  const target = await resolveEtcdTarget(etcd, identity, context.joinContext.signal);
  const before = await readRegistration(path);
  const isResumed = before !== undefined && before.id > 0;
  const entered = isResumed ? before : await register(context, target, before);
  const folder = etcdFolder(path);
  return {
    folder,
    isNew: !isResumed,
    async openLog(hooks) {
      const own = { ...target, entered, self, nodeKey, listen, beforeListening };
      const unlock = await nodeDisk.lock(join(folder, 'lock'));
      try {
        const log = await openEtcdEngine({ ...own, lastRecord: await lastRecordOf(state), ...hooks });
        let closing: Promise<void> | undefined;
        return { ...log, close: () => (closing ??= log.close().finally(unlock)) };
      } catch (error) {
        await unlock();
        throw error;
      }
    },
  };
}

/**
 * Values in etcd are authenticated with the key that was current at the bootstrap or the last
 * recovery. Nodes need that key file for as long as the log is on etcd, even after a rotation.
 */
export async function resolveEtcdTarget(
  etcd: EtcdConfig,
  { origin, signer }: Pick<Identity, 'origin' | 'signer'>,
  signal?: AbortSignal,
): Promise<EtcdTarget> {
  // A new node has not read the rotations yet, so it sees the earlier keys as spare ones.
  const spare = signer.spare().flatMap((verifier) => signer.privateKeyOf(verifier) ?? []);
  const keys = signer.all().length > 0 ? [...signer.all(), ...spare] : [];
  const targets = keys.map((key) => ({ etcd, origin, mac: createByteMac(key) }));
  if (targets.length < 2) return targets[0] ?? { etcd, origin, mac: createByteMac(signer.currentKey()) };
  let rejection: unknown;
  for (let at = 0; at < targets.length;) {
    try {
      await findEpoch(targets[at]!);
      return targets[at]!;
    } catch (error) {
      if (!(error instanceof QedError) || signal?.aborted) throw error;
      if (error.code === 'node-mismatch') at += 1;
      else if (error.code === 'unreachable') await wait(PAUSE_MS, undefined, { signal });
      else throw error;
      rejection = error;
    }
  }
  throw rejection;
}

async function register(
  context: StartupContext,
  target: EtcdTarget,
  before: Registration | undefined,
): Promise<Registration> {
  const { path, self, identity, state, joinContext } = context;
  const node = { ...self, nodeKey: publicKeyOf(identity.nodeKey) };
  // A node that was on etcd may lack acknowledged records, so only `recover` continues from it.
  // A node that has found a cluster waits for its log.
  const canBootstrap = !before && !context.cluster;
  for (let tries = 1; ; tries++) {
    try {
      const life = await findEpoch(target);
      // An equal base means that an interrupted start of this directory bootstrapped the cluster.
      if (life && isRestored(path) && life.base !== state.position) throw restoredCannotJoin(path, 'in etcd');
      // Each recovery appends its own suspension of keys, so two recovered histories conflict.
      const isRecovered = before?.id === 0 && state.position > 0;
      if (life && isRecovered && life.id !== before.life.id) throw recoveryReplaced();
      if (canBootstrap && !life && state.position === 0) context.checkBootstrap();
      const entered = await registerInEtcd({ ...target, node, appliedIndex: state.position, canBootstrap });
      if (entered) {
        await writeRegistration(path, entered);
        return entered;
      }
      joinContext.onRetry('the log is not on this etcd yet', tries);
    } catch (error) {
      joinContext.signal.throwIfAborted();
      if (!(error instanceof QedError) || error.code !== 'unreachable') throw error;
      joinContext.onRetry(error.message, tries);
    }
    await wait(PAUSE_MS, undefined, { signal: joinContext.signal });
  }
}

/** A retired key may be stolen, and would authenticate all records and members of a new epoch. */
function checkCurrentKey({ mac }: EtcdTarget, { signer }: Identity): void {
  const empty = new Uint8Array();
  if (equalBytes(mac('log', empty), createByteMac(signer.currentKey())('log', empty))) return;
  throw new QedError('engine-mismatch', 'cannot create the log in etcd: a retired key seals this prefix', {
    hint: 'Use another --etcd-prefix on all nodes; see docs/guides/keys.md.',
  });
}

function recoveryReplaced(): QedError {
  return new QedError('engine-mismatch', 'cannot start: another node was recovered after this one', {
    hint: 'Start that node, then run qed rebuild on this one.',
  });
}

/** Undefined unless this is an append record. */
export function idOf(record: Uint8Array): string | undefined {
  const item = decodeLogItem(record);
  return 'front' in item ? recordId(nativeHash, item.front) : undefined;
}

/** The last record that appended entries, from the record table and batch boundaries. */
async function lastRecordOf(
  state: Pick<StateMachine, 'records' | 'batchEnd' | 'batchEnds'>,
): Promise<LastRecord | undefined> {
  const { rows } = state.records.table();
  for (let at = rows.length - RECORD_ROW_BYTES; at >= 0; at -= RECORD_ROW_BYTES) {
    const [first, count] = [readU64(rows, at + ID_BYTES), readU64(rows, at + ID_BYTES + U64_BYTES)];
    if (first === undefined || !count) continue;
    const end = await state.batchEnd(first);
    const [batch] = await state.batchEnds(end, end + 1, 1);
    const id = encodeHex(rows.subarray(at, at + ID_BYTES));
    return batch && { index: batch.index, isSame: (record) => idOf(record) === id };
  }
  return undefined;
}

/** Removes a stopped node from its cluster, so that it may discard its data. */
export async function leaveForRebuild(
  etcd: EtcdConfig,
  identity: Pick<Identity, 'origin' | 'signer' | 'nodeId' | 'nodeKey'>,
  { path, readPosition }: { readonly path: string; readonly readPosition: () => Promise<number> },
): Promise<void> {
  const target = await resolveEtcdTarget(etcd, identity);
  const view = await inspectEtcd(target);
  if (!view?.life || view.members.every(({ nodeId }) => nodeId === identity.nodeId))
    throw new QedError('unreachable', 'cannot rebuild: no other node of this log is registered in etcd', {
      hint: 'Check --etcd-endpoints, --etcd-prefix and --origin.',
    });
  const end = view.life.base + view.last;
  const position = (await readRegistration(path))?.life.id === view.life.id ? await readPosition() : 0;
  if (position > end) throw dataLossError(`it ends at record ${end}, and this node has applied ${position}`);
  await deregister(target, view, identity.nodeKey);
}

/** Makes the next start re-register the node. */
export async function resetRegistration(path: string): Promise<void> {
  const before = await readRegistration(path);
  if (before) await writeRegistration(path, { ...before, id: 0 });
}
