// The pause of expiry after a recovery from a backup. A backup lacks the later holds and plans, so
// nothing expires until an administrator has had the chance to repeat them, and confirms.
//
// Only a restore or a recovery begins the pause, before the cluster exists (recovery/restore.ts).
// It is replicated state, which a catch-up transfers and one record ends. The manifest repeats it,
// for a recovery from the new archive. While it lasts, no node proposes or accepts a cutoff.
import { QedError } from '../../../core/base/errors.ts';
import { withHint } from '../../../core/base/logger.ts';
import { gauge } from '../../../core/base/metrics.ts';
import { sleep } from '../../../core/base/sleep.ts';
import { call, route } from '../../consensus/peers/peer-call.ts';
import { encodeResumeExpiry } from '../../state/record.ts';
import { type ExpiryPause, type NodeContext, type Service } from '../node.ts';
import { PEER_API } from '../peer-api.ts';
import { countExpired } from '../read/count-expired.ts';

type Context = Pick<NodeContext, 'engine' | 'state' | 'health' | 'now' | 'metrics' | 'logger'>;

const TIMEOUT_MS = 5_000;
const POLL_MS = 10;

export function createExpiryPause(context: Context): ExpiryPause & Service {
  const { engine, state, health, now, metrics, logger } = context;

  function propose(): null {
    if (state.isExpiryPaused && engine.status().isLeader) engine.submit(encodeResumeExpiry());
    return null;
  }

  async function end(): Promise<void> {
    if (!state.isExpiryPaused) return;
    const leader = engine.peers().find(({ nodeId }) => nodeId === engine.leader()?.nodeId);
    if (leader) await call(leader, PEER_API.resumeExpiry, {});
    else propose();
    await untilResumed();
  }

  async function untilResumed(): Promise<void> {
    for (let waited = 0; state.isExpiryPaused; waited += POLL_MS) {
      if (waited >= TIMEOUT_MS)
        throw new QedError(
          'no-leader',
          'cannot resume expiry: no leader has committed the confirmation in time',
          {
            hint: 'Solve the problem that qed status shows, and confirm again.',
          },
        );
      await sleep(POLL_MS);
    }
  }

  gauge(
    metrics.registry,
    'qed_expiry_paused',
    '1 after a recovery from a backup, until an administrator confirms that events may expire.',
    () => Number(state.isExpiryPaused),
  );

  return {
    error: () => (state.isExpiryPaused ? pausedError() : undefined),
    countExpired(from, pause) {
      health.checkReadable();
      return countExpired(state, { from, time: now(), pause });
    },
    end,
    routes: [route(PEER_API.resumeExpiry, propose)],
    start() {
      if (state.isExpiryPaused) logger.warn(withHint(pausedError()));
      return { close: () => undefined };
    },
  };
}

function pausedError(): QedError {
  return new QedError(
    'expiry-paused',
    'expiry is paused, because the log was restored from a backup or another copy that may lack later holds and plans',
    {
      hint: "Repeat those holds and plans. Then see what will expire, with today's date: qed retention confirm-clock --date YYYY-MM-DD",
    },
  );
}
