// The write pipeline: requests are batched into records (proposer.ts), ordered by the engine and
// applied (applier.ts). Shared by real nodes, the simulator and the lab.
import { NONCE_BYTES } from '../../state/record.ts';
import { type StateMachine } from '../../state/state-machine.ts';
import { proposerLimits, Proposer, type ProposerLimits, type ProposerOptions } from './proposer.ts';
import { openApplier, type Applier, type ApplierOptions } from './applier.ts';

export interface PipelineOptions
  extends Omit<ApplierOptions, 'state'>, Pick<ProposerOptions, 'admit' | 'countLabels' | 'onRecord'> {
  readonly engine: ApplierOptions['engine'] & ProposerOptions['engine'];
  readonly state: StateMachine;
  readonly random: (length: number) => Uint8Array;
  /** Unix time in milliseconds, for new records. */
  readonly now: () => number;
  readonly limits?: Partial<ProposerLimits> | undefined;
}

export interface Pipeline {
  readonly proposer: Proposer;
  readonly applier: Applier;
}

/** Resolves when `openApplier` does. */
export async function openPipeline(options: PipelineOptions): Promise<Pipeline> {
  const { state, random, now, ...rest } = options;
  let applier: Applier | undefined = undefined;
  const proposer = new Proposer({
    ...rest,
    state: {
      find: state.find,
      isLate: (since) => state.records.isLate(since),
      prefetch: state.prefetch,
      get count() {
        return state.count;
      },
      prepare: (payload) => state.prepare(payload),
    },
    limits: { ...proposerLimits, ...options.limits },
    makeRecord(requests) {
      const { payload, id } = state.encode({ time: now(), requests }, random(NONCE_BYTES));
      return { payload, id, since: state.count };
    },
    proposalError: () => applier?.proposalError(),
    onBusy: () => applier?.hurry(),
  });
  applier = await openApplier({
    ...rest,
    state,
    isAwaited: () => !proposer.isIdle() || options.isAwaited?.() === true,
    onApplied() {
      options.onApplied();
      proposer.applied();
    },
    onFailure(failure) {
      proposer.fail(failure);
      options.onFailure(failure);
    },
  });
  return { proposer, applier };
}
