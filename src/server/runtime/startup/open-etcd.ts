// Opens the etcd engine: bootstraps the log, registers the node or resumes its registration.
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { RECORD_ROW_BYTES, recordId } from '../../state/applied-records.ts';
import { decodeLogItem } from '../../state/record.ts';
import { encodeHex, readU64, U64_BYTES } from '../../../core/crypto/encoding.ts';
import { publicKeyOf } from '../../../core/crypto/ed25519-node.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { type LastRecord } from '../../consensus/cluster-engine.ts';
import {
  deregister,
  registerInEtcd,
  inspectEtcd,
  type RegistrationOptions,
} from '../../consensus/etcd/registration.ts';
import { openEtcdEngine, type Registration, type EtcdConfig } from '../../consensus/etcd/etcd-engine.ts';
import { dataLossError } from '../../consensus/etcd/record-reader.ts';
import { createCredentials } from '../../consensus/peers/mutual-tls.ts';
import { connectToOthers } from '../../consensus/peers/transport.ts';
import { QedError, usage } from '../../../core/base/errors.ts';
import { type StateReader } from '../../state/state-machine.ts';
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
  const { path, etcd, self, identity, listen, beforeListening } = context;
  const { nodeKey } = identity;
  if (!etcd) throw usage('the etcd engine requires --etcd-endpoints');
  const target = etcdTarget(etcd, identity);
  const before = await readRegistration(path);
  const isResumed = before !== undefined && before.id > 0;
  const entered = isResumed ? before : await register(context, target, before);
  const folder = etcdFolder(path);
  return {
    folder,
    isNew: !isResumed,
    async peers() {
      // The engine reports why etcd is unavailable.
      const view = await inspectEtcd(target).catch(() => undefined);
      // While etcd has every record, the log is small.
      if (!view || entered.life.base + view.compacted === 0) return [];
      return connectToOthers(entered.id, createCredentials(nodeKey), view.members);
    },
    async members() {
      const view = await inspectEtcd(target).catch(() => undefined);
      return connectToOthers(entered.id, createCredentials(nodeKey), view?.members ?? []);
    },
    async openLog(hooks, state) {
      const own = { ...target, entered, self, nodeKey, listen, beforeListening };
      const unlock = await nodeDisk.lock(join(folder, 'lock'));
      try {
        const log = await openEtcdEngine({ ...own, lastRecord: lastRecordOf(state), ...hooks });
        let closing: Promise<void> | undefined;
        return { ...log, close: () => (closing ??= log.close().finally(unlock)) };
      } catch (error) {
        await unlock();
        throw error;
      }
    },
  };
}

/** Values in etcd are authenticated with a secret derived from the signing key. */
export function etcdTarget(
  etcd: EtcdConfig,
  { origin, logKey }: Pick<Identity, 'origin' | 'logKey'>,
): EtcdTarget {
  return { etcd, origin, mac: createByteMac(logKey) };
}

/** True if a node has created this log in etcd. */
export async function hasLog(etcd: EtcdConfig, key: Pick<Identity, 'origin' | 'logKey'>): Promise<boolean> {
  return (await inspectEtcd(etcdTarget(etcd, key)))?.life !== undefined;
}

async function register(
  context: StartupContext,
  target: EtcdTarget,
  before: Registration | undefined,
): Promise<Registration> {
  const { path, self, identity, position, joinContext } = context;
  const node = { ...self, nodeKey: publicKeyOf(identity.nodeKey) };
  // A node that was on etcd may lack acknowledged records, so only `recover` continues from it.
  // A node that has found a cluster waits for its log.
  const canBootstrap = !before && !context.cluster;
  for (let tries = 1; ; tries++) {
    try {
      const life = (await inspectEtcd(target))?.life;
      // An equal base means that an interrupted start of this directory bootstrapped the cluster.
      if (life && isRestored(path) && life.base !== position) throw restoredCannotJoin(path, 'in etcd');
      if (canBootstrap && !life && position === 0) context.checkBootstrap();
      const entered = await registerInEtcd({ ...target, node, appliedIndex: position, canBootstrap });
      if (entered) {
        await writeRegistration(path, entered);
        return entered;
      }
      throw new QedError('unreachable', 'the log is not on this etcd yet');
    } catch (error) {
      joinContext.signal.throwIfAborted();
      if (!(error instanceof QedError) || error.code !== 'unreachable') throw error;
      joinContext.logger.warn(`could not join (attempt ${tries}): ${error.message}; retrying`);
    }
    await wait(PAUSE_MS, undefined, { signal: joinContext.signal });
  }
}

/** Undefined unless this is an append record. */
function idOf(record: Uint8Array): string | undefined {
  const item = decodeLogItem(record);
  return 'front' in item ? recordId(nativeHash, item.front) : undefined;
}

/** The last record that appended entries. */
function lastRecordOf(state: StateReader): LastRecord | undefined {
  const { rows } = state.records.table();
  for (let at = rows.length - RECORD_ROW_BYTES; at >= 0; at -= RECORD_ROW_BYTES) {
    if (readU64(rows, at + ID_BYTES + U64_BYTES) === 0) continue;
    const id = encodeHex(rows.subarray(at, at + ID_BYTES));
    return { index: state.balloon.appliedIndex, isSame: (record) => idOf(record) === id };
  }
  return undefined;
}

/** Removes a stopped node from its cluster, so that it may discard its data and re-register. */
export async function leaveForRebuild(
  etcd: EtcdConfig,
  identity: Identity,
  { path, readPosition }: { readonly path: string; readonly readPosition: () => Promise<number> },
): Promise<Registration> {
  const target = etcdTarget(etcd, identity);
  const view = await inspectEtcd(target);
  if (!view?.life || view.members.every(({ nodeId }) => nodeId === identity.nodeId))
    throw new QedError('unreachable', 'cannot rebuild: no other node of this log is registered in etcd', {
      hint: 'Check --etcd-endpoints, --etcd-prefix and --origin.',
    });
  const end = view.life.base + view.last;
  const position = (await readRegistration(path))?.life.id === view.life.id ? await readPosition() : 0;
  if (position > end) throw dataLossError(`it ends at record ${end}, and this node has applied ${position}`);
  await deregister(target, view, identity.nodeKey);
  return { life: view.life, id: 0 };
}
