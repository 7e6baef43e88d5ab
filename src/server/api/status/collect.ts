// Collects the report of every member. qed status asks at the management addresses, and a node asks
// its peers on behalf of the console; both follow the rules here.
import { QedError } from '../../../core/base/errors.ts';
import { newestReport, type Fault, type Member, type Report, type Responses } from './diagnose.ts';

const MEMBERS_MAX = 64;

/** Returns a response for every member of the newest report. */
export async function collectReports(
  first: Report,
  fetchReport: (member: Member) => Promise<Report>,
): Promise<Responses> {
  /** Addresses are reused and IDs such as node1 are common, so only the keys identify a member. */
  async function ask(member: Member): Promise<Report | Fault> {
    const report = await fetchReport(member).catch(faultOf);
    if (!('status' in report)) return report;
    const taken = (owner: string) => ({
      code: 'unreachable',
      message: `${member.mgmtAddr} now belongs to ${owner}`,
    });
    if (report.vkey !== first.vkey) return taken(`a node of another log, ${report.vkey}`);
    if (report.nodeId !== member.nodeId) return taken(report.nodeId);
    return report.nodeKey === member.nodeKey ? report : taken(`a node with the same ID but another key`);
  }

  const responses = new Map<string, Report | Fault>([[first.nodeId, first]]);
  // The first node may have missed membership changes.
  for (;;) {
    const missing = newestReport(responses).members.filter(({ nodeId }) => !responses.has(nodeId));
    if (missing.length === 0) return responses;
    if (responses.size + missing.length > MEMBERS_MAX)
      throw new QedError('server-failed', `the nodes report more than ${MEMBERS_MAX} members`);
    const received = await Promise.all(missing.map(ask));
    for (const [at, { nodeId }] of missing.entries()) responses.set(nodeId, received[at]!);
  }
}

export function faultOf(error: unknown): Fault {
  if (!(error instanceof QedError)) throw error;
  return { code: error.code, message: error.message, hint: error.hint };
}
