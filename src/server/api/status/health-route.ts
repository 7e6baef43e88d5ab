// GET /health of a node: the problems that qed status finds with it, without their details.
import { type App } from '../../http-toolkit/create-server.ts';
import { healthRoute, type HealthProblem } from '../../http-toolkit/monitoring-routes.ts';
import { DUTIES, overdueProblem, type DutyName } from '../../runtime/duties.ts';
import { type Node } from '../../runtime/node.ts';
import { describeMembers } from '../members-route.ts';
import { type StatusOptions } from '../node-status.ts';
import { diagnoseNode, reportSchema } from './diagnose.ts';

/** Anyone may ask, and a report reads the database, so requests share one for this long. */
const REUSE_MS = 500;

const OVERDUE = (Object.keys(DUTIES) as DutyName[]).map(overdueProblem);

const MESSAGES: Readonly<Record<string, string>> = {
  ...Object.fromEntries(OVERDUE.map(({ code, message }) => [code, message])),
  'disk-low': 'the disk is nearly full',
  'store-full': 'the disk is full, so appends have stopped',
  'archive-incomplete': 'the archive lacks payloads',
  'archive-unconfigured': 'the node runs without the archive of its log',
  'block-damaged': 'a file of the log is missing or corrupt',
  'clock-differs': "the clock is minutes away from the bucket's",
  'payload-withheld': 'payloads are missing',
  'catching-up': 'the node is catching up',
  'no-leader': 'the node is waiting for a leader',
};

export async function findProblems(node: Node, options: StatusOptions): Promise<readonly HealthProblem[]> {
  const report = reportSchema.parse(await describeMembers(node, options));
  return diagnoseNode(report).map(({ code, next }) => ({
    code,
    message:
      MESSAGES[code] ??
      (code === report.status.error?.code ? 'the node cannot serve' : 'the node is degraded'),
    remedy: `${next} For details, run qed status.`,
  }));
}

export function nodeHealthRoute(app: App, node: Node, options: StatusOptions): void {
  let latest: Promise<readonly HealthProblem[]> | undefined;
  let staleAt = 0;

  healthRoute(app, () => {
    if (latest && performance.now() < staleAt) return latest;
    staleAt = Infinity;
    return (latest = findProblems(node, options).finally(() => (staleAt = performance.now() + REUSE_MS)));
  });
}
