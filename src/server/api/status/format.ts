// The cells that qed status and the console have in common. Loads in a browser.
import type { Alert } from './agents.ts';
import type { Diagnosis, NodeSummary } from './diagnose.ts';

export function formatState({ state, status }: NodeSummary, events: number): string {
  const hasProgress = status && events > 0 && (state === 'joining' || state === 'catching up');
  return hasProgress ? `${state} (${percent(status.events, events)})` : state;
}

/** Undefined if the node has not reported it. */
export function formatDisk({ status }: NodeSummary): string | undefined {
  const disk = status?.disk;
  return disk ? `${(disk.free / 1e9).toFixed(1)} GB (${percent(disk.free, disk.total)})` : undefined;
}

export function formatKind({ kind, unverified, isOpenCase }: Alert): string {
  if (kind !== 'tampering' || isOpenCase) return kind;
  return unverified === null ? 'tampering, acknowledged' : 'unverified claim of tampering';
}

const percent = (part: number, whole: number): string => `${Math.floor((100 * part) / whole)}%`;

/** What an unconfirmed agent announces is only a claim. */
export function formatHealth({ health, isConfirmed }: Diagnosis['agents'][number]): string {
  return isConfirmed ? health : `unconfirmed, says ${health}`;
}

/** How many nodes may stop, as in "tolerates 1 failure (voters ready: 3 of 3)". */
export function formatQuorum({ nodes, failuresTolerated }: Diagnosis): string {
  const voters = nodes.filter(({ role }) => role !== 'learner');
  const ready = voters.filter(({ state }) => state === 'ready').length;
  const failures = `${failuresTolerated || 'no'} ${failuresTolerated > 1 ? 'failures' : 'failure'}`;
  return `tolerates ${failures} (voters ready: ${ready} of ${voters.length})`;
}
