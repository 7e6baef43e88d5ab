// The checks of `qed recover`: no old member is running, and no outbox, archive, mirror or witness
// knows a checkpoint that the recovered log would lack.
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { connect } from 'node:net';
import { readNext } from '../archive/largest-checkpoint.ts';
import { type Files } from '../storage/archive-files.ts';
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { type PolicyKey } from '../crypto/policy.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { parseAddress } from '../http/listen.ts';
import { type TreeHead } from '../node/safety/fork-guard.ts';
import { type MemberRecord } from '../consensus/peers/members.ts';
import { lastPublishedHead } from '../node/publish/outbox.ts';
import { openLevelStore } from '../storage/level.ts';
import { type Mirror, type WitnessConfig } from '../node/publish/publishing.ts';
import { createWitnessClient, type SizedCheckpoint } from '../node/publish/witness-client.ts';
import { CHECKPOINT, NEXT, readNote } from '../archive/signed-notes.ts';

export interface RecoveryCheck {
  /** The name for --skip-check. */
  readonly name: string;
  /** What a successful check has established. */
  readonly success: string;
  /** Resolves with the checkpoints that the recovered log must contain. */
  readonly run: (signal: AbortSignal) => Promise<readonly TreeHead[]>;
}

const CONNECT_TIMEOUT_MS = 2_000;
const NOTHING_NEWER = 'has no checkpoint that this node lacks';

export function memberCheck({ nodeId, raftAddr }: MemberRecord): RecoveryCheck {
  return {
    name: nodeId,
    success: `does not accept connections at ${raftAddr}`,
    async run() {
      const { host = '', port } = parseAddress(raftAddr, '--raft-addr');
      const socket = connect({ host, port, signal: AbortSignal.timeout(CONNECT_TIMEOUT_MS) });
      const isListening = await once(socket, 'connect').then(
        () => true,
        () => false,
      );
      socket.destroy();
      if (isListening) throw new QedError('busy', `still accepts connections at ${raftAddr}; stop it first`);
      return [];
    },
  };
}

/** Publications are durable before the database is, so after a crash on etcd they can be ahead. */
export function outboxCheck(directory: string): RecoveryCheck {
  return {
    name: 'outbox',
    success: NOTHING_NEWER,
    async run() {
      if (!existsSync(directory)) return [];
      const store = await openLevelStore(directory);
      const head = await lastPublishedHead(store).finally(() => store.close());
      return head ? [head] : [];
    },
  };
}

export function archiveCheck(files: Files, log: Verifier): RecoveryCheck {
  return {
    name: 'archive',
    success: NOTHING_NEWER,
    async run() {
      const archived = openNote(await readNote(files, CHECKPOINT), log);
      const { checkpoint, isCorrupt } = await readNext(files, log);
      if (isCorrupt)
        throw new QedError('busy', `its file ${NEXT} is corrupt, so the log may have signed more`);
      return checkpoint ? [archived, checkpoint] : [archived];
    },
  };
}

export function mirrorCheck({ name, checkpoint }: Mirror, log: Verifier): RecoveryCheck {
  return {
    name,
    success: NOTHING_NEWER,
    run: async (signal) => [openNote(await checkpoint(signal), log)],
  };
}

/** An empty source proves nothing: it may be a wrong path or a volume that is not mounted. */
function openNote(note: string | undefined, log: Verifier): TreeHead {
  if (note === undefined) throw new QedError('not-found', 'has no checkpoint');
  return openCheckpoint(note, log, nativeVerify);
}

/**
 * A witness reveals its state only in response to a checkpoint, and cosigns any that extends it.
 * This node's history may be a fork, so each witness gets only size 0, and then its own size.
 */
export function witnessChecks(
  config: WitnessConfig,
  size: number,
  signAt: (size: number) => Promise<string | undefined>,
): readonly RecoveryCheck[] {
  return config.policy.witnesses
    .filter(({ url }) => url !== undefined)
    .map((witness) => ({
      name: witness.verifier.name,
      success: NOTHING_NEWER,
      async run(signal) {
        async function probe(at: number): Promise<number | 'other'> {
          const checkpoint = await signAt(at);
          return checkpoint === undefined
            ? 'other'
            : submit(config, witness, { size: at, checkpoint }, signal);
        }
        let cosigned = await probe(0);
        if (cosigned !== 'other' && cosigned > 0 && cosigned <= size) {
          const seen = await probe(cosigned);
          if (seen !== 'other' && seen !== cosigned)
            throw new QedError('busy', 'the witness has just cosigned a larger tree: a node is running');
          cosigned = seen;
        }
        if (cosigned === 'other')
          throw new QedError('head-rollback', 'the witness cosigned a different history');
        return [{ size: cosigned, root: undefined }];
      },
    }));
}

/** Resolves with the size that the witness has cosigned, or `other` for a different history. */
async function submit(
  { post }: WitnessConfig,
  witness: PolicyKey,
  submission: SizedCheckpoint,
  signal: AbortSignal,
): Promise<number | 'other'> {
  const ignore = (): void => undefined;
  let cosigned: number | 'other' = submission.size;
  const client = createWitnessClient({
    // Each witness is its own quorum here, so that every failure is reported.
    policy: { logs: [], witnesses: [witness], quorum: { kind: 'witness', verifier: witness.verifier } },
    post,
    incremental() {
      throw new QedError('server-failed', 'the witness has reported two different sizes');
    },
    isOpen: false,
    onResponse: ignore,
    onQuorum: ignore,
    onError: ignore,
    onConflict: (seen) => Promise.resolve(void (cosigned = seen)),
    now: () => performance.now(),
    jitter: Math.random,
  });
  await client.sources(submission)[0]!.query(signal);
  return cosigned;
}
