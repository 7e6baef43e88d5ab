// Suspends the logged API keys after a loss of data, which may include the latest revocations.
import { assert } from '../base/errors.ts';
import { credentialEvent, suspensionOf } from '../protocol/system-events/credential.ts';
import { encodeRecord } from '../state/record.ts';
import { randomSeed, systemRequest } from '../state/request.ts';
import { type StateMachine } from '../state/state-machine.ts';

/** Call only before a new cluster starts on this state. */
export async function suspendKeys(state: StateMachine, time: number): Promise<void> {
  const suspension = suspensionOf(state.view);
  if (!suspension) return;
  const { size, view } = state.balloon;
  const request = systemRequest(view.hash, credentialEvent, { ...suspension, salt: randomSeed() });
  const { payload } = encodeRecord(
    { time, requests: [request] },
    { since: state.count, nonce: randomSeed() },
  );
  await state.applyAll([{ index: state.position + 1, payload }]);
  // Durable, and a new cluster starts with an empty table of records.
  await state.finishImport(state.position, []);
  assert(state.balloon.size > size, 'cannot suspend the logged keys: the event was not appended');
}
